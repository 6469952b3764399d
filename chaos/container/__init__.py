"""`quorumlog chaos` in the service `chaos` of docker-compose.yml.

Change here: the first process of its container (`__main__.py`), the commands of Docker that the image has (`docker.py`), and
the programs that cut a link (`cut.py`) and fill a disk (`fill.py`).
"""

SOCKET = "/docker.sock"
"""Where the user's command line mounts the socket of Docker. No compose file mounts it."""

OWN_CONTAINER = "CHAOS_CONTAINER_ID"
"""The environment variable with the id of this container. It is not set on a host."""
