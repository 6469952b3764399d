"""The table of all fault classes that a chaos test can inject, by name."""

from tests.chaos.faults.damage import DamagedSegment, DamagedSnapshot, DamagedStore
from tests.chaos.faults.disks import DamagedJournal, DiskFull, PowerLoss, ReplaceDiskOfVoter
from tests.chaos.faults.fault import Fault, FaultImpact
from tests.chaos.faults.links import Bridge, CutBothWays, CutOneWay, DropIncoming, DropOutgoing, Isolate, LeaderAlone
from tests.chaos.faults.maintenance import Drain, Reassign
from tests.chaos.faults.objects import KillObjectStore
from tests.chaos.faults.processes import Kill, KillAll, KillInStart, KillLeaderAndController, KillTwice, Pause, Restart
from tests.chaos.faults.rolling import MoveLeadership, RollingRestart, RollingUpgrade
from tests.chaos.faults.sickness import SlowDisk, SlowLink, Stutter
from tests.chaos.faults.topics import TopicChurn

__all__ = ["FAULTS", "Fault", "FaultImpact"]

FAULTS: dict[str, type[Fault]] = {
    fault.name: fault
    for fault in (
        *(Kill, KillLeaderAndController, KillAll, KillTwice, KillInStart, Pause, Restart),
        *(RollingRestart, RollingUpgrade, MoveLeadership, Drain, Reassign, TopicChurn),
        *(CutOneWay, CutBothWays, Bridge, DropOutgoing, DropIncoming, LeaderAlone, Isolate),
        *(Stutter, SlowDisk, SlowLink),
        *(DiskFull, PowerLoss, ReplaceDiskOfVoter),
        *(DamagedJournal, DamagedSegment, DamagedStore, DamagedSnapshot),
        KillObjectStore,
    )
}
