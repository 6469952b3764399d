"""Planted bugs in the handling of broken links, which stop clients for as long as the fault lasts."""

from .mutant import Mutant, edit

LEADERS = "quorumlog.metadata.links.leaders:_around_broken_links"
MONITOR = "quorumlog.node.links.monitor:LinkMonitor"

LINKS: tuple[Mutant, ...] = (
    Mutant(
        name="leads-across-a-broken-link",
        breaks="All leaders are in one group of nodes that reach each other.",
        needs="A transaction with its coordinator at one end of a broken link, and a leader at the other.",
        edits=(edit(LEADERS, (" node not in links.avoided,", "")),),
        seeds=7,
        judge="broken-links",
    ),
    Mutant(
        name="prefers-a-leader-with-a-broken-link",
        breaks="Leadership stays put while a link is broken.",
        needs="The leaders are rebalanced during the fault.",
        edits=(edit("quorumlog.metadata.elections:_preferred_can_lead", (" and is_reached", "")),),
        seeds=7,
        judge="broken-links",
    ),
    Mutant(
        name="replaced-node-keeps-its-clients",
        breaks="A node that learns from another one that it is fenced sends its clients away.",
        needs="A broken link between a leader and the controller.",
        edits=(edit(f"{MONITOR}._on_message", ("await self._session.on_fenced_elsewhere(message.index)", "pass")),),
        seeds=7,
        judge="broken-links",
    ),
    Mutant(
        name="isolated-node-keeps-its-clients",
        breaks="A node that reaches no majority of the voters makes its clients try other nodes.",
        needs="A leader whose links to all other nodes are broken.",
        edits=(edit("quorumlog.node.links.isolation:Isolation.run", ("self._silent = silent", "pass")),),
        seeds=7,
        judge="broken-links",
    ),
    Mutant(
        name="controller-stays-behind-broken-links",
        breaks="A controller hands over to a voter that reaches more of the cluster.",
        needs="A controller that has a majority of the voters, but no link to most brokers.",
        edits=(
            edit(
                "quorumlog.node.controller.active_controller:ActiveController._hand_over_to",
                ("self._quorum.transfer_leadership(successor)", "pass"),
            ),
        ),
        seeds=7,
        judge="broken-links",
    ),
)
