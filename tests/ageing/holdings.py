"""Finds out which attributes hold the memory of a node, so that growth has a name."""

import asyncio
import gc
import logging
import sys
from collections import Counter, deque
from collections.abc import Iterable
from functools import cache
from types import CodeType, FunctionType, ModuleType

from quorumlog.partitions.partition import Partition

SHARED = (type, ModuleType, CodeType, logging.Logger, asyncio.AbstractEventLoop)
CACHE = type(cache(len))
FEW = 20  # a collection with no more items is a part of its owner, and its items have their own attributes


def holdings(root: object, *, without: Iterable[object] = ()) -> Counter[str]:
    """Return the bytes that `root` reaches, by the first collection on the shortest path to them: `Class.attribute`."""
    sizes = Counter()
    seen = {id(root), *map(id, without)}
    waiting = deque([(root, type(root).__name__, False)])
    while waiting:
        holder, owner, is_in_collection = waiting.popleft()
        sizes[owner] += sys.getsizeof(holder)
        is_in_collection &= not isinstance(holder, Partition)  # their number is fixed, so what grows is inside
        is_in_collection |= isinstance(holder, dict | list | set | deque | tuple) and len(holder) > FEW
        names = {} if is_in_collection else _attribute_names(holder)
        for held in _referents(holder):
            if id(held) not in seen and not isinstance(held, SHARED):
                seen.add(id(held))
                waiting.append((held, names.get(id(held), owner), is_in_collection))
    return sizes


def function_caches() -> set:
    """Return the product's functions that cache their results."""
    modules = [module for name, module in sys.modules.items() if name.startswith("quorumlog.")]
    return {value for module in modules for value in vars(module).values() if isinstance(value, CACHE)}


def cache_holdings() -> Counter[str]:
    return Counter({f"{cached.__module__}.{cached.__name__}": holdings(cached).total() for cached in function_caches()})


def _referents(holder: object) -> Iterable[object]:
    if isinstance(holder, FunctionType):  # not its module's variables
        return holder.__closure__ or ()
    if isinstance(holder, dict):  # the collector does not visit keys that are texts
        return [*holder, *holder.values()]
    referents = gc.get_referents(holder)
    if _is_ours(holder) and hasattr(holder, "__dict__"):
        return [*vars(holder).values(), *(held for held in referents if held is not vars(holder))]
    return referents


def _attribute_names(holder: object) -> dict[int, str]:
    if not _is_ours(holder):
        return {}
    kind = type(holder)
    names = [*getattr(holder, "__dict__", ()), *(name for base in kind.__mro__ for name in vars(base).get("__slots__", ()))]
    return {id(getattr(holder, name, None)): f"{kind.__name__}.{name}" for name in names}


def _is_ours(holder: object) -> bool:
    return any(kind.__module__.startswith("quorumlog.") for kind in type(holder).__mro__)
