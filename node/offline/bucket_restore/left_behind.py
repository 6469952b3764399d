"""Names the state that a restore does not bring back. The features declare which kinds these are."""

from collections.abc import Callable, Iterable, Iterator, Mapping

from quorumlog.metadata.features.all_state_kinds import state_kinds
from quorumlog.metadata.features.mirror import MIRROR_STATE
from quorumlog.metadata.features.shares import AUTHORIZATION_REQUIRED, SUBSCRIPTION_HEADERS, SUBSCRIPTION_SECRETS
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome, StateKind
from quorumlog.metadata.image import Image
from quorumlog.wire.wording import join_limited

# For each kind of state that is left behind: a function that returns the names of its instances in the metadata.
FINDERS: Mapping[StateKind, Callable[[Image], Iterable[str]]] = {
    MIRROR_STATE: lambda image: {topic.mirror for topic in image.mirrored.values()},
    SUBSCRIPTION_SECRETS: lambda image: image.subscription_configs,
    SUBSCRIPTION_HEADERS: lambda image: (
        name for name, config in image.subscription_configs.items() if AUTHORIZATION_REQUIRED in config
    ),
}


def left_behind(image: Image) -> Iterator[str]:
    """Yield a line for the report about each kind of state that the metadata has, and that a restore does not bring back."""
    for state_kind in state_kinds(CopyMethod.BUCKET, CopyOutcome.LEFT):
        if names := sorted(FINDERS[state_kind](image)):
            yield f"{state_kind.name} ({join_limited(names)}) are left behind: {state_kind.bucket.note}"
