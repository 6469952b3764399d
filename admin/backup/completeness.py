"""Says what a backup lacks although its files are intact. A restore needs consent to each of these losses."""

from collections.abc import Iterable

from quorumlog.admin.left_behind import losses_in

from .catalogue import CLUSTER, Settings, TopicCopy
from .deletions import unread_omissions


def losses_of(settings: Settings, topics: Iterable[TopicCopy]) -> list[str]:
    """Return a sentence for each loss in the copies of these topics, or in the run that has stored the settings."""
    left_out = {CLUSTER: settings.left_out.get(CLUSTER, [])}
    for topic in topics:
        left_out[topic.name] = [*unread_omissions(topic), *settings.left_out.get(topic.name, ())]
    return list(dict.fromkeys(losses_in(left_out)))
