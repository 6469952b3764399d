"""Makes sure that a promotion leaves no writer behind: it fences the source, or else looks for the source's clients."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Protocol

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.observer import Observer
from quorumlog.admin.wording import about_partitions, join_limited
from quorumlog.metadata.configs.mirror import STATE
from quorumlog.wire.pairs import FENCE, SOURCE_ENDS, SOURCE_MEMBERS, SOURCE_PAIRING, FinalEnds, Pairing, StandbyState

from .pairs import ask_source
from .status import ENDED, MirrorStatus, resource_of, status_of

IGNORE_CLIENTS = "stop these clients, or give --ignore-clients"


class Guard(Protocol):
    def __call__(self, status: MirrorStatus, /) -> list[str]:
        """Return why the source may still acknowledge something that a mirror with this status lacks."""
        ...


def no_guard(_status: MirrorStatus) -> list[str]:
    return []


def pairing_of(admin: Admin, status: MirrorStatus) -> Pairing | None:
    """Ask a standby's primary now whether it works and can be fenced. Return None if this mirror cannot have a pair."""
    return _ask_pairing(admin, status.name) if status.is_standby else None


def source_works(admin: Admin, name: str) -> bool:
    """Ask the source of any mirror now, and return whether it responds and has a controller."""
    pairing = _ask_pairing(admin, name)
    return pairing is not None and pairing.works


def _ask_pairing(admin: Admin, name: str) -> Pairing | None:
    try:
        return ask_source(admin, name, SOURCE_PAIRING, Pairing)
    except AdminError as error:
        if not error.is_retriable:
            raise
        return Pairing(works=False)


@contextmanager
def fencing(admin: Admin, status: MirrorStatus, observer: Observer) -> Iterator[None]:
    """Fence a standby's primary from the `with` block on. If the block fails, the fence is lifted. Raises AdminError."""
    resource = resource_of(status.name)
    observer.notify("fencing the primary: it refuses records and offsets from now on, and aborts its open transactions")
    try:
        admin.configs.alter(resource, {FENCE: "true"})
        yield
    except BaseException:
        observer.notify(f"lifting the fence. If the primary stays fenced, run `quorumlog mirror resume {status.name}`")
        with suppress(AdminError):
            state = status_of(admin, status.name).state
            if state != ENDED:
                admin.configs.alter(resource, {FENCE: None, STATE: state})  # refused if another command ends the mirror first
        raise


class FenceGuard:
    """The guard of a standby: its primary must be fenced, and each partition must have the primary's final end."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin

    def __call__(self, status: MirrorStatus) -> list[str]:
        """Raises InvalidInput if the primary cannot be fenced any more."""
        pairing = pairing_of(self._admin, status) or Pairing(works=False)
        if pairing.state is not StandbyState.SWITCHING:
            if pairing.why_no_fence:
                raise InvalidInput(f"the primary cannot be fenced, and the standby was not promoted: {pairing.why_no_fence}")
            return ["the primary is not fenced yet" if pairing.works else "the primary does not respond"]
        try:
            final = ask_source(self._admin, status.name, SOURCE_ENDS, FinalEnds) or FinalEnds()
        except AdminError as error:
            return [str(error)]
        unfinished = [
            copy.place for copy in status.partitions if final.ends.get(copy.topic, {}).get(copy.partition) != copy.high_watermark
        ]
        return [*final.pending, *about_partitions(unfinished, "without their final end at the primary")]


class ClientGuard:
    """The guard of a mirror whose source is not fenced: it must have no open transactions, and its groups no members."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin

    def __call__(self, status: MirrorStatus) -> list[str]:
        try:
            members = ask_source(self._admin, status.name, SOURCE_MEMBERS, dict[str, list[str]]) or {}
        except AdminError as error:
            return [f"the groups of the source cannot be checked: {error}"]
        groups = [group for group, topics in members.items() if not status.topics.keys().isdisjoint(topics)]
        return _clients([copy.place for copy in status.partitions if copy.open_transactions], groups)


def _clients(in_transactions: Sequence[object], groups: Sequence[str]) -> list[str]:
    reasons = [f"transactions are open at the source in {join_limited(in_transactions)}"] if in_transactions else []
    reasons += [f"these groups have members at the source: {join_limited(groups)}"] if groups else []
    return [*reasons, IGNORE_CLIENTS] if reasons else []
