"""All Kafka APIs that this node offers: the `API` of each file in `handlers/`, by key.

ApiVersions, the dispatcher and the metrics read this table. A new API is a new file there.
"""

from importlib import import_module
from pkgutil import iter_modules

from . import handlers
from .kafka.api import AnyApi


def _collected() -> dict[int, AnyApi]:
    """Import each module of `handlers/`, and return their `API` declarations by API key."""
    names = [module.name for module in iter_modules(handlers.__path__, f"{handlers.__name__}.") if not module.ispkg]
    table: dict[int, AnyApi] = {}
    for api in [import_module(name).API for name in names]:
        assert table.setdefault(api.key, api) is api, f"two files handle {api.name}"
    return dict(sorted(table.items()))


API_TABLE = _collected()
