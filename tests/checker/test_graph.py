"""Tests of the checker's strongly connected components and shortest cycles, against brute-force searches."""

from hypothesis import given
from hypothesis import strategies as st

from quorumlog.checker.kinds.graph import cyclic_parts, shortest_cycle

NODES = 7
Graphs = st.dictionaries(st.integers(0, NODES - 1), st.sets(st.integers(0, NODES - 1)), max_size=NODES)


def reachable(graph: dict[int, set[int]], node: int) -> set[int]:
    reached: set[int] = set()
    pending = [node]
    while pending:
        new = graph.get(pending.pop(), set()) - reached
        reached |= new
        pending += new
    return reached


def without_loops(graph: dict[int, set[int]]) -> dict[int, set[int]]:
    return {node: successors - {node} for node, successors in graph.items()}


@given(Graphs.map(without_loops))
def test_cyclic_parts_are_the_strongly_connected_components(graph: dict[int, set[int]]) -> None:
    """`cyclic_parts` groups two nodes together exactly if each is reachable from the other."""
    reach = {node: reachable(graph, node) for node in range(NODES)}
    expected = {tuple(other for other in range(NODES) if other in reach[node] and node in reach[other]) for node in range(NODES)}
    assert {tuple(part) for part in cyclic_parts(graph)} == {part for part in expected if len(part) > 1}


@given(Graphs.map(without_loops))
def test_shortest_cycle_returns_a_valid_cycle_of_minimal_length(graph: dict[int, set[int]]) -> None:
    """`shortest_cycle` returns a simple cycle of the graph, and its component has no shorter cycle."""
    for part in cyclic_parts(graph):
        cycle = shortest_cycle(graph, part)
        assert len(set(cycle)) == len(cycle)
        assert all(after in graph[before] for before, after in zip(cycle, [*cycle[1:], cycle[0]], strict=True))
        for node in part:
            ring = {node}
            for _ in range(len(cycle) - 1):
                ring = set().union(*(graph.get(each, set()) for each in ring))
                assert node not in ring


def test_a_long_chain_needs_no_recursion() -> None:
    """A cycle of 10,000 nodes is found without exceeding Python's recursion limit."""
    count = 10_000
    graph = {node: {(node + 1) % count} for node in range(count)}
    (part,) = cyclic_parts(graph)
    assert len(shortest_cycle(graph, part)) == count
