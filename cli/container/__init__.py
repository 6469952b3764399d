"""What the image runs, unless the variables of a cluster's node are complete and no topics are to be created.

    __main__.py      chooses between a node for development and a configured one
    supervision.py   runs the node, and beside it first_topics.py and zookeeper.py

Change here: what happens in a container around its node. `node/config/kafka/` translates Kafka's settings.
"""
