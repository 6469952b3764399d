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
        name="isolated-node-holds-a-batch",
        breaks="A node that sends its clients away refuses the batches of those that return.",
        needs="A producer that reconnects before it has new metadata.",
        edits=(edit("quorumlog.node.handlers.produce:Appends._led_partition", ("check_not_replaced(services, tp)", "pass")),),
        judge="unit",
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
    Mutant(
        name="elects-an-incomplete-replica-for-its-links",
        breaks="Only a replica in the ISR or the ELR replaces a leader that its followers cannot reach.",
        needs="Such a leader, and a replica that has left the ISR earlier.",
        edits=(edit(LEADERS, ("for node in state.elr if", "for node in state.replicas if")),),
        judge="unit",
    ),
)
