"""The target whose nodes the user's own shell commands stop and start."""

import re
import shlex
from collections.abc import Mapping, Sequence

from quorumlog.chaos.errors import ChaosError

from .target import Action, Target

PLACEHOLDER = re.compile(r"(?<!\$)\{(node|host)\}")
HOST = re.compile(r"[\w:][\w.:-]*")


def commands_target(
    addresses: Mapping[int, str], *, stop: str, start: str, hosts: Mapping[str, Sequence[int]] | None = None
) -> Target:
    """Return the target for two commands, in which {node} is a node's id, and {host} the host that it advertises.

    `hosts` has the nodes of each host, if whole hosts fail. Commands without {node} then run once for a host.
    """
    for command in (stop, start):
        if len(addresses) > 1 and not PLACEHOLDER.search(command):
            raise ChaosError(f"the command {shlex.quote(command)} does not name the node: use {{node}} or {{host}} in it")
    names = {node: f"node {node}" for node in addresses}  # of what a node's --stop is meant to stop
    if hosts and "node" not in PLACEHOLDER.findall(stop):
        if "node" in PLACEHOLDER.findall(start):
            raise ChaosError("--stop stops a whole host, so --start must start one: use only {host} in it")
        names |= {node: f"host {host}" for host, nodes in hosts.items() for node in nodes}
    actions = {node: {"stop": _action(node, address, names[node], stop=stop, start=start)} for node, address in addresses.items()}
    stops = [kinds["stop"] for kinds in actions.values()]
    if len({action.inject for action in stops}) < len(set(stops)):
        if hosts:
            raise ChaosError("nodes of several hosts advertise the same name, so --stop cannot tell them apart: use {node} in it")
        raise ChaosError("several nodes share a host, so --stop would stop all of them: use {node} in it, or give --whole-hosts")
    return Target("your commands", actions)


def _action(node: int, address: str, name: str, *, stop: str, start: str) -> Action:
    return Action(
        _filled(stop, node, address),
        _filled(start, node, address),
        inject_name=f"the --stop command of {name}",
        undo_name=f"the --start command of {name}",
    )


def _filled(command: str, node: int, address: str) -> tuple[str, ...]:
    host = address.rpartition(":")[0].strip("[]")
    if "{host}" in command and not HOST.fullmatch(host):  # the cluster's text must not become shell code
        raise ChaosError(f"node {node} advertises {host!r}, which is no host name: use {{node}} instead of {{host}}")
    return ("sh", "-c", PLACEHOLDER.sub(lambda match: host if match[1] == "host" else str(node), command))
