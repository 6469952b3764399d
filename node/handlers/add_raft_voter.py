# AddRaftVoter, v0 to v1
# v1: the client can do without the wait for the commit
"""Makes a node a voter of the metadata quorum (KIP-853). Responds when it has the log and the change is committed.

The addresses in the request are not used: the node has registered its own. The response always waits for the commit. Kafka's
controllers decline that wait only because they cannot fetch the log meanwhile.
"""

from quorumlog.raft.ports import AddVoter
from quorumlog.wire import requests, responses
from quorumlog.wire.codes import ApiKey

from ..kafka.api import Api, Call
from ..kafka.permissions import ALTER_CLUSTER
from ..kafka.services import ControllerServices
from .shared.voters import change_voters, storage_of


async def handle_add_raft_voter(services: ControllerServices, call: Call[requests.AddRaftVoter]) -> responses.AddRaftVoter:
    message = call.message
    return await change_voters(services, message, AddVoter(message.voter_id, storage_of(message)), timeout_ms=message.timeout_ms)


API = Api(key=ApiKey.ADD_RAFT_VOTER, versions=range(2), handle=handle_add_raft_voter, permissions=(ALTER_CLUSTER,), audited=True)
