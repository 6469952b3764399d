"""The command's side of the worker."""

from collections.abc import Sequence

from quorumlog.admin import Servers

from .child import Child
from .errors import ChaosError
from .messages import LoadPlan, LoadStatus, Survey
from .programs import PYTHON_MODULE

MODULE = "quorumlog.chaos.worker"
REPLY_S = 120.0


class RemoteLoad:
    """A worker process, from the constructor until `close`. The other methods raise ChaosError."""

    def __init__(self, inside: Sequence[str] = ()) -> None:
        """Start the worker on this machine, or with the command prefix `inside`."""
        self._child = Child("the process of the load", [*inside, "python", "-m", MODULE] if inside else [*PYTHON_MODULE, MODULE])

    @property
    def is_lost(self) -> bool:
        return self._child.is_lost

    def connect(self, servers: Servers | None, *, of_hosts: bool = False) -> Survey:
        """Connect to a cluster, or to that of the worker's environment, and return its state.

        With `of_hosts`, this and all later surveys also describe the hosts.
        """
        try:
            if of_hosts:
                self._call("hosts", None, type(None))
            fields = servers and {"addresses": servers.addresses, "security": servers.security}
            return self._call("connect", fields, Survey)
        except ChaosError as error:
            if servers is None and "No module named" in str(error):
                raise ChaosError(
                    "the image of the admin's pod is too old for the load: set tools.image to this version"
                ) from error
            raise

    def survey(self) -> Survey:
        return self._call("survey", None, Survey)

    def check(self, plan: LoadPlan) -> None:
        """Check that the topics could be created."""
        self._call("check", plan, type(None))

    def start(self, plan: LoadPlan) -> None:
        self._call("start", plan, type(None))

    def status(self) -> LoadStatus:
        return self._call("status", None, LoadStatus)

    def finish(self, timeout_s: float) -> None:
        """Begin to end the load. `status` shows when it has ended."""
        self._call("finish", timeout_s, type(None))

    def clean(self, *, keeps_topics: bool) -> None:
        if keeps_topics:
            self._call("keep", None, type(None))
        self._call("clean", None, type(None))

    def close(self) -> None:
        self._child.close(REPLY_S)

    def _call[Reply](self, request: str, argument: object, kind: type[Reply]) -> Reply:
        self._child.send([request, argument])
        return self._child.receive(kind, REPLY_S)
