"""Algorithms on directed graphs of operations: strongly connected components, and short cycles in them."""

from collections import deque
from collections.abc import Iterable, Mapping

Graph = Mapping[int, Iterable[int]]

STARTS_MAX = 20
SHORTEST = 2  # nodes: nothing comes before itself


def cyclic_parts(graph: Graph) -> list[list[int]]:
    """Return the strongly connected components with more than one node, each sorted (Tarjan 1972, without recursion).

    Example: {1: [2], 2: [1, 3], 3: []} gives [[1, 2]]. `order` numbers the nodes as they are visited. `lowest` is the smallest
    number on the stack that a node is known to reach; a node whose two numbers are equal is the root of a component.
    """
    order: dict[int, int] = {}
    lowest: dict[int, int] = {}
    stack: list[int] = []
    on_stack: set[int] = set()
    parts: list[list[int]] = []
    for root in graph:
        if root in order:
            continue
        path = [(root, iter(graph.get(root, ())))]
        order[root] = lowest[root] = len(order)
        stack.append(root)
        on_stack.add(root)
        while path:
            node, successors = path[-1]
            for successor in successors:
                if successor not in order:
                    order[successor] = lowest[successor] = len(order)
                    stack.append(successor)
                    on_stack.add(successor)
                    path.append((successor, iter(graph.get(successor, ()))))
                    break
                if successor in on_stack:
                    lowest[node] = min(lowest[node], order[successor])
            else:
                path.pop()
                if path:
                    lowest[path[-1][0]] = min(lowest[path[-1][0]], lowest[node])
                if lowest[node] == order[node]:
                    part = _unwind(stack, node)
                    on_stack.difference_update(part)
                    if len(part) > 1:
                        parts.append(sorted(part))
    return sorted(parts)


def _unwind(stack: list[int], node: int) -> list[int]:
    part = [stack.pop()]
    while part[-1] != node:
        part.append(stack.pop())
    return part


def shortest_cycle(graph: Graph, part: list[int]) -> list[int]:
    """Return the shortest cycle through any of the first STARTS_MAX nodes of a component. Its first node is not repeated."""
    inside = set(part)
    best: list[int] = []
    for start in part[:STARTS_MAX]:
        path = shortest_path(graph, inside, start, start)
        assert path is not None, start  # the part is strongly connected
        if not best or len(path) - 1 < len(best):
            best = path[:-1]
        if len(best) == SHORTEST:
            break
    return best


def shortest_path(graph: Graph, inside: set[int], begin: int, end: int) -> list[int] | None:
    """Return the nodes of a shortest path from `begin` to `end` within `inside`, or None. The path has at least one edge."""
    came_from: dict[int, int] = {}
    queue = deque([begin])
    while queue:
        node = queue.popleft()
        for successor in graph.get(node, ()):
            if successor not in inside or successor in came_from:
                continue
            came_from[successor] = node
            if successor == end:
                return _way_back(came_from, begin, end)
            queue.append(successor)
    return None


def _way_back(came_from: Mapping[int, int], begin: int, end: int) -> list[int]:
    path = [end]
    while path[-1] != begin or len(path) == 1:
        path.append(came_from[path[-1]])
    return path[::-1]
