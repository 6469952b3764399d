"""Finds requests that are stale: what they refer to has changed since their node received them.

    the request               is stale if its subject was since      for example
    removes or uses it        written                                a deletion would hit a topic that was created again
    writes it                 removed                                a new password would bring back a deleted user
    writes it                 written twice                          a setting would undo a later one

One write is allowed, because it can be the request's own, or the same request of another client.
"""

from collections import OrderedDict
from collections.abc import Collection, Iterable, Set

from quorumlog.wire.errors import NOT_REPEATED, ClusterError, ErrorCode

from .subjects import Action, Touch

REMEMBERED_MAX = 50_000


class StaleRequest(ClusterError):
    """The refusal of a stale request. It has the code of an unknown outcome, because an earlier attempt may have taken effect.

    `index` is a metadata index that includes the reason for the refusal, or 0 if none is known.
    """

    def __init__(self, message: str, index: int = 0) -> None:
        super().__init__(ErrorCode.request_timed_out, message)
        self.index = index


TOO_OLD = f"the cluster no longer knows all changes since the request was received; {NOT_REPEATED}"


class RecentChanges:
    """The log indexes at which subjects were last written and removed. Each node derives them from its applied entries."""

    def __init__(self) -> None:
        # The last two indexes of each touch, with the least recent touch first. The key is its hash, because names can be long.
        # A collision can only refuse a request.
        self._indexes: OrderedDict[int, tuple[int, ...]] = OrderedDict()
        self._complete_after = 0  # all entries after this index are known

    def note(self, index: int, touches: Iterable[Touch]) -> None:
        """Remember what a committed entry has changed."""
        for key in dict.fromkeys(map(hash, touches)):
            self._indexes[key] = (*self._indexes.pop(key, ())[-1:], index)
        while len(self._indexes) > REMEMBERED_MAX:
            _, indexes = self._indexes.popitem(last=False)
            self.forget_until(indexes[-1])

    def forget_until(self, index: int) -> None:
        """Note that changes up to this index may be missing, as after a snapshot has replaced the image."""
        self._complete_after = max(self._complete_after, index)

    def check(
        self,
        touches: Collection[Touch],
        seen_index: int,
        *,
        may_overwrite: bool = False,
        uncommitted: Collection[Set[Touch]] = (),
    ) -> None:
        """Raise StaleRequest if the entries after `seen_index` make a request stale, or if they are not all known.

        `uncommitted` has the changes of each entry that the controller has proposed.
        """

        def times(touch: Touch) -> int:
            committed = sum(index > seen_index for index in self._indexes.get(hash(touch), ()))
            return committed + sum(touch in entry for entry in uncommitted)

        if touches and seen_index < self._complete_after:
            raise StaleRequest(TOO_OLD)
        for action, subject in touches:
            writes = times((Action.WRITE, subject))
            if action is Action.WRITE:
                is_stale = times((Action.REMOVE, subject)) > 0 or (writes > 1 and not may_overwrite)
            else:
                is_stale = writes > 0
            if is_stale:
                raise StaleRequest(f"the request was delayed, and a {subject[0]} that it names has changed since; {NOT_REPEATED}")
