"""Creates, changes and deletes mirrors. Each function raises AdminError."""

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError, InvalidInput, Unavailable
from quorumlog.admin.patience import poll
from quorumlog.admin.transport import in_parallel
from quorumlog.admin.wording import some_of

from .credentials import connection_settings
from .plan import Plan, settings_of
from .status import ENDED, PAUSED, RUNNING, Status, mirror_names, read_status, require, resource_of, status_of

POLL_S = 0.1
START_TIMEOUT_S = 60.0


def create(admin: Admin, source: Admin, plan: Plan, *, truncate: bool = False) -> Status:
    """Start the mirror, and wait until the nodes have reached the source. With `truncate`, the plan may delete records here."""
    if plan.deletes and not truncate:
        raise InvalidInput("the mirror would delete topics or records of this cluster; nothing was changed. --truncate allows it")
    resource, settings = resource_of(plan.name), settings_of(source, plan)
    admin.configs.alter(resource, settings, validate_only=True)
    in_parallel(admin.topics.delete, [one.topic for one in plan.topics if one.action == "replace"])
    admin.configs.alter(resource, settings)
    poll(lambda: mirror_names(admin), lambda names: plan.name in names, timeout_s=START_TIMEOUT_S, pause_s=POLL_S)

    def has_started(status: Status) -> bool:
        reached = {one.place for one in status.partitions if one.source_end >= 0}
        has_all = all((one.topic, number) in reached for one in plan.topics for number in range(one.partitions))
        return bool(status.stops()) or (has_all and None not in status.synced_ms_ago.values())

    status = poll(lambda: status_of(admin, plan.name), has_started, timeout_s=START_TIMEOUT_S, pause_s=POLL_S)
    if status.stops() or not has_started(status):
        error = AdminError(f"mirror {plan.name!r} was created, but it does not copy everything; see `quorumlog mirror status`")
        error.details = [*status.stops(), *status.troubles()]
        raise error
    return status


def pause(admin: Admin, name: str) -> None:
    """Stop copying. The topics remain read-only."""
    _set_state(admin, name, PAUSED)


def resume(admin: Admin, name: str, *, retry_stopped: bool = False) -> None:
    """Continue a paused mirror. The nodes then forget why partitions have stopped, so that needs `retry_stopped`."""
    status = read_status(admin, name)
    if status.state != ENDED and (stops := status.stops()):
        if not retry_stopped:
            error = InvalidInput("partitions have stopped. --retry-stopped compares them again, and accepts missed tombstones")
            error.details = stops
            raise error
        pause(admin, name)
    _set_state(admin, name, RUNNING)


def reconnect(admin: Admin, name: str, source: Admin) -> None:
    """Replace the addresses and the credentials of the source, if they work from here."""
    require(admin, name)
    settings = connection_settings(source.servers)
    source.metadata(())
    admin.configs.alter(resource_of(name), settings)


def throttle(admin: Admin, name: str, bytes_per_s: int) -> None:
    """Limit what each node copies. 0 removes the limit."""
    require(admin, name)
    admin.configs.alter(resource_of(name), {"throttle.bytes.per.second": bytes_per_s})


def check_deletion(admin: Admin, name: str) -> None:
    """Raises what `delete` would raise for a mirror that still has topics."""
    if topics := list(read_status(admin, name).topics):
        raise InvalidInput(
            f"mirror {name!r} still has topics: {some_of(topics)}. "
            "To keep them, promote it or fail over. To discard them, pause it and delete them"
        )


def delete(admin: Admin, name: str) -> None:
    """Forget a mirror and its credentials. It must have no mirrored topics."""
    check_deletion(admin, name)
    resource = resource_of(name)
    admin.configs.alter(resource, dict.fromkeys(admin.configs.describe(resource)))
    if name in poll(lambda: mirror_names(admin), lambda names: name not in names, timeout_s=START_TIMEOUT_S, pause_s=POLL_S):
        raise Unavailable(f"mirror {name!r} is still listed")


def _set_state(admin: Admin, name: str, state: str) -> None:
    if read_status(admin, name).state == ENDED:
        raise InvalidInput(f"mirror {name!r} has ended, and that is final")
    admin.configs.alter(resource_of(name), {"state": state})
