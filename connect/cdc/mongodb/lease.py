"""The lease that decides which process captures.

MongoDB has no lock that ends with a connection, so a document names the owner for a limited time.

The lease only keeps processes from disturbing each other. It is the cluster that refuses the events of a former owner.
"""

from contextlib import suppress
from uuid import uuid4

from quorumlog.connect.cdc.mongodb.connection import Document, MongoConnection, results
from quorumlog.connect.errors import TransientDatabaseError

DATABASE, COLLECTION = "quorumlog", "captures"
LEASE_MS = 20_000  # by the clock of the server
IS_OVER = {"$lt": ["$until", "$$NOW"]}  # also without a document


class Lease:
    def __init__(self, connection: MongoConnection, name: str) -> None:
        self._connection = connection
        self._name = name
        self._owner = uuid4().hex
        self._is_ours = False

    def take(self) -> bool:
        """Take or extend the lease. Return False if another process has it."""
        ours = {"_id": self._name, "owner": self._owner, "until": {"$add": ["$$NOW", LEASE_MS]}}
        is_free = {"$or": [IS_OVER, {"$eq": ["$owner", self._owner]}]}
        update = [{"$replaceWith": {"$cond": [is_free, ours, "$$ROOT"]}}]
        reply = self._change(query={"_id": self._name}, update=update, upsert=True, new=True)
        self._is_ours = bool(reply["value"]["owner"] == self._owner)
        return self._is_ours

    def check(self) -> None:
        """Raise CaptureError if the user may not take the lease.

        An explained command needs its permissions, and writes nothing.
        """
        command = {"findAndModify": COLLECTION, "query": {"_id": self._name}, "update": {"$set": {"owner": ""}}, "upsert": True}
        with suppress(
            TransientDatabaseError
        ):  # before the first lease, the database does not exist; permissions are checked earlier
            self._connection.run(DATABASE, {"explain": command, "verbosity": "queryPlanner"})

    def is_taken(self) -> bool:
        command = {"find": COLLECTION, "filter": {"_id": self._name, "$expr": {"$not": IS_OVER}}}
        return any(results(self._connection, DATABASE, command))

    def release(self) -> None:
        if self._is_ours:
            self._change(query={"_id": self._name, "owner": self._owner}, remove=True)

    def _change(self, **arguments: object) -> Document:
        return self._connection.run(DATABASE, {"findAndModify": COLLECTION, **arguments})
