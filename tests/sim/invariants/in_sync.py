"""The invariants of the ISR and the eligible leader replicas (KIP-966)."""

from quorumlog.metadata.image import NO_LEADER
from quorumlog.wire.ids import TopicIdPartition

from .copies import ObservedReplica
from .model import ClusterModel
from .sight import ClusterChanges, Invariant


class InSyncIsComplete(Invariant):
    """Checks that each ISR and ELR member has every committed record durably on its disk.

    The newest committed image decides the membership. Nodes that are down are checked, too. With `flush.policy=os`, the records
    need not be synced.

    Exempt are a replaced disk until its node registers, a replica with detected injected damage, a partition whose complete
    replicas all lost their disks, and a partition after a permitted unclean election.
    """

    name = "in-sync-is-complete"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        model = self._model
        for key in news.keys:
            ledger = model.ledgers[key]
            if ledger.excuse is not None or not ledger.headers:
                continue
            state, copies = model.states[key], model.copies.get(key, {})
            for member in (*state.isr, *state.elr):
                if member not in model.wiped:
                    self._check_member(key, member, copies.get(member))

    def _check_member(self, key: TopicIdPartition, member: int, copy: ObservedReplica | None) -> None:
        model = self._model
        committed = model.ledgers[key].end
        if copy is None and committed <= model.ledgers[key].restored_to:
            return  # the watch sees a restored log only when its node has opened it
        if copy is None:
            name = f"{model.newest.topic_names.get(key[0])}-{key[1]}"
            raise self.broken(f"{name}: node {member} is a complete replica without a log; committed is up to {committed}")
        if model.is_doubtful(copy):
            return
        safe = copy.durable_end() if copy.syncs_before_commit else copy.matched_end()
        if min(copy.matched_end(), safe) < committed:
            raise self.broken(
                f"{copy} has the committed log up to {copy.matched_end()} and on its disk up to {safe}, committed is up to "
                f"{committed}, and {model.states[key]} counts it; {copy.held_at_mismatch()}"
            )


class InSyncIsValid(Invariant):
    """Checks that the ISR and the ELR are disjoint sets of replicas, and that the leader, if any, is in the ISR."""

    name = "in-sync-is-valid"

    def __init__(self, model: ClusterModel) -> None:
        pass

    def look(self, news: ClusterChanges) -> None:
        for _, state in news.states:
            members = {*state.isr, *state.elr}
            if len(members) != len(state.isr) + len(state.elr) or not members <= set(state.replicas):
                raise self.broken(f"members are repeated, or no replicas: {state}")
            if state.leader != NO_LEADER and state.leader not in state.isr:
                raise self.broken(f"the leader is not in sync, or nobody is: {state}")


class LeaderCountsAll(Invariant):
    """Checks that the leader's ISR, with its pending proposals, includes every member of the controller's ISR."""

    name = "leader-counts-all"

    def __init__(self, model: ClusterModel) -> None:
        self._model = model

    def look(self, news: ClusterChanges) -> None:
        states = self._model.states
        leading = [copy for copy in news.copies if copy.is_leading]
        for _, state in news.states:
            copy = self._model.copies.get((state.topic_id, state.partition), {}).get(state.leader)
            if copy is not None and copy.is_leading:
                leading.append(copy)
        for copy in leading:
            state = states[copy.key]
            if copy.is_frozen or copy.stand.leader_epoch != state.leader_epoch or state.leader != copy.node_id:
                continue
            counted = copy.effective_isr
            if not counted.issuperset(state.isr):
                raise self.broken(
                    f"{copy} counts {sorted(counted)} at partition epoch {copy.stand.partition_epoch}, in sync are {state}"
                )
