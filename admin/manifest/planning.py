"""Plans the steps that make a cluster equal to a manifest, and has the cluster validate them. It changes nothing."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput
from quorumlog.admin.schemas.choice import registry_of
from quorumlog.admin.schemas.registry import Registry
from quorumlog.admin.transport import in_parallel

from .comparison import compare
from .model import Manifest
from .requests import validate
from .risks import assessed
from .state import read_state
from .steps import ACL, DELETE, Step
from .subjects import compare_schemas


@dataclass(frozen=True, slots=True)
class Target:
    """A cluster, and a function that returns the client of its registry. Only a manifest with schemas needs that."""

    admin: Admin
    registry: Callable[[], Registry]


def target_of(admin: Admin, registry_url: str | None = None, notify: Callable[[str], None] = lambda _text: None) -> Target:
    """Return a cluster as a target. Without a URL, the registry is the configured one, or the one that the nodes name."""
    return Target(admin, cache(partial(registry_of, registry_url, admin.servers, notify)))


def plan(target: Target, manifest: Manifest) -> list[Step]:
    """Return all differences between a manifest and a cluster as steps with their risks, in the order of their execution.

    It needs only permissions to describe. Raises AdminError.
    """
    state = read_state(target.admin, manifest)
    steps = in_parallel(lambda step: assessed(target.admin, step, state), compare(manifest, state))
    if manifest.schemas or manifest.claims_in("schemas").patterns:
        steps += compare_schemas(target.registry(), manifest)
    # ACLs come last, because they can take permissions from this client.
    return sorted(steps, key=lambda step: (step.kind == ACL, step.action == DELETE))


def validated(admin: Admin, steps: Sequence[Step]) -> list[Step]:
    """Have the cluster validate each step, and return the steps with its refusals. Raises AdminError if it does not respond."""
    first_acl = next((step for step in steps if step.kind == ACL), None)  # all ACLs need the same permission

    def checked(step: Step) -> Step:
        if step.refusal or (step.kind == ACL and step is not first_acl):
            return step
        try:
            validate(admin, step)
        except AdminError as error:
            if error.is_retriable:
                raise
            return replace(step, refusal=str(error))
        return step

    return in_parallel(checked, steps)


def check_possible(manifest: Manifest, steps: Sequence[Step]) -> None:
    """Raise InvalidInput if a step is refused. It names the first such step with its line, and its details name the others."""
    if refusals := [refusal_text(manifest, step) for step in steps if step.refusal]:
        raise InvalidInput(refusals[0]).with_details([*refusals[1:], "Nothing was changed."])


def refusal_text(manifest: Manifest, step: Step) -> str:
    return manifest.located(step.line, f"cannot {step.action} {step.title}: {step.refusal}")
