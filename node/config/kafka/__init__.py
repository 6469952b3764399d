"""Translates the settings of a Kafka broker into those of a node: `server.properties`, `KAFKA_*` and `KAFKA_CFG_*`.

    given.py        reads the file and the variables
    images.py       turns the special variables and paths of Kafka's images into ordinary settings
    survey.py       tells what the variables are about, for the decision whether they are read
    table.py        says what becomes of each setting
    translation.py  runs the steps: listeners.py, quorum.py, logins.py, tls.py, storage.py, and then the table

Change here: what one of Kafka's settings means to a node. Begin with table.py.
"""
