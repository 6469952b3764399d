"""Merges the messages that say the same about several nodes of one host, so that a machine's fault is one finding."""

import re
from collections.abc import Collection, Iterable, Sequence

from quorumlog.admin.client import Admin
from quorumlog.admin.errors import AdminError
from quorumlog.admin.nodes import Host
from quorumlog.admin.wording import amount, ranges_text
from quorumlog.wire.reports import BrokenLinkReport

NODE = re.compile(r"\bnode (?P<id>\d+)(?: \(\S+:\d+\))?")  # with its address, if that follows


def known_hosts(admin: Admin) -> list[Host]:
    """Return the hosts of the cluster, or none if they cannot be read: the findings are then complete, only longer."""
    try:
        return list(admin.nodes.hosts().values())
    except AdminError:
        return []


def host_text(host: Host) -> str:
    """Name a host with its nodes: "host a (nodes 101 to 116)"."""
    return f"{host} ({'node' if len(host.nodes) == 1 else 'nodes'} {ranges_text(host.nodes)})"


def grouped_by_host(messages: Iterable[str], hosts: Collection[Host]) -> list[str]:
    """Return the messages in order, but merge those that differ only in the first node that they name, if these share a host."""
    host_of = {node: host for host in hosts for node in host.nodes}
    groups: dict[str | tuple[str, Host, str], dict[int | None, str]] = {}  # the messages by node
    for message in messages:
        match = NODE.search(message)
        if match is not None and (node := int(match["id"])) in host_of:
            groups.setdefault((message[: match.start()], host_of[node], message[match.end() :]), {})[node] = message
        else:
            groups[message] = {None: message}
    merged: list[str] = []
    for key, by_node in groups.items():
        if isinstance(key, str) or len(by_node) == 1:
            merged += by_node.values()
        else:
            before, host, after = key
            nodes = [node for node in host.nodes if node in by_node]
            subject = host_text(host) if len(nodes) == len(host.nodes) else f"each of the nodes {ranges_text(nodes)} of {host}"
            merged.append(before + subject + after)
    return merged


def links_by_host(broken: Sequence[BrokenLinkReport], hosts: Collection[Host]) -> list[tuple[str, int]]:
    """Return one message for the broken links from one host to another, with the number of links that it stands for."""
    names = {node: str(host) for host in hosts for node in host.nodes}
    groups: dict[tuple[str, str], list[BrokenLinkReport]] = {}
    for link in broken:
        source, target = (names.get(node, f"node {node}") for node in (link.source, link.target))
        groups.setdefault((source, target), []).append(link)
    messages = []
    for (source, target), links in groups.items():
        summary = f"{amount(len(links), 'link')} from {source} to {target} are broken; for example, " if len(links) > 1 else ""
        messages.append((f"{summary}{links[0]}", len(links)))
    return messages
