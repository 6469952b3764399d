"""The target whose nodes the user's own shell commands stop and start, or whose disks they fill and free."""

import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from quorumlog.chaos.errors import ChaosError

from .target import FILL, Action, Target

NAME = "your commands"
PLACEHOLDER = re.compile(r"(?<!\$)\{(node|host)\}")
HOST = re.compile(r"[\w:][\w.:-]*")

Hosts = Mapping[str, Sequence[int]]


class Command(NamedTuple):
    """A shell command of the user, in which {node} is a node's id, and {host} the host that it advertises."""

    option: str
    text: str


def commands_target(addresses: Mapping[int, str], *, stop: str, start: str, hosts: Hosts | None = None) -> Target:
    """Return the target for the commands that stop and start a node.

    `hosts` has the nodes of each host, if whole hosts fail. Commands without {node} then run once for a host.
    """
    actions = _actions(addresses, hosts, inject=Command("--stop", stop), undo=Command("--start", start))
    return Target(NAME, {node: {"stop": action} for node, action in actions.items()})


def with_filling(
    target: Target | None, addresses: Mapping[int, str], *, fill: str, free: str, hosts: Hosts | None = None
) -> Target:
    """Return the target with commands that fill and free a disk, in place of its own. Without one, that is the only fault."""
    target = target or Target(NAME, {node: {} for node in addresses})
    filling = _actions(addresses, hosts, inject=Command("--fill", fill), undo=Command("--free", free))
    actions = {node: {**kinds, FILL: filling[node]} if node in filling else kinds for node, kinds in target.actions.items()}
    return replace(target, actions=actions)


def _actions(addresses: Mapping[int, str], hosts: Hosts | None, *, inject: Command, undo: Command) -> dict[int, Action]:
    """Return the action of each node. Raises ChaosError if the commands would hit other nodes, too."""
    for command in (inject, undo):
        if len(addresses) > 1 and not PLACEHOLDER.search(command.text):
            raise ChaosError(f"the command {shlex.quote(command.text)} does not name the node: use {{node}} or {{host}} in it")
    names = {node: f"node {node}" for node in addresses}  # of what a node's command is meant to hit
    if hosts and "node" not in PLACEHOLDER.findall(inject.text):
        if "node" in PLACEHOLDER.findall(undo.text):
            raise ChaosError(f"{inject.option} hits a whole host, so {undo.option} must do that, too: use only {{host}} in it")
        names |= {node: f"host {host}" for host, nodes in hosts.items() for node in nodes}
    actions = {
        node: Action(
            _for_node(inject.text, node, address),
            _for_node(undo.text, node, address),
            inject_name=f"the {inject.option} command of {names[node]}",
            undo_name=f"the {undo.option} command of {names[node]}",
        )
        for node, address in addresses.items()
    }
    if len({action.inject for action in actions.values()}) < len(set(actions.values())):
        if hosts:
            raise ChaosError(
                f"nodes of several hosts advertise the same name, so {inject.option} cannot tell them apart: use {{node}} in it"
            )
        raise ChaosError(
            f"several nodes share a host, so {inject.option} would hit all of them: use {{node}} in it, or give --whole-hosts"
        )
    return actions


def _for_node(command: str, node: int, address: str) -> tuple[str, ...]:
    host = address.rpartition(":")[0].strip("[]")
    if "{host}" in command and not HOST.fullmatch(host):  # the cluster's text must not become shell code
        raise ChaosError(f"node {node} advertises {host!r}, which is no host name: use {{node}} instead of {{host}}")
    return ("sh", "-c", PLACEHOLDER.sub(lambda match: host if match[1] == "host" else str(node), command))
