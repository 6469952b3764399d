"""All Kafka APIs that this node offers: the `API` of each file in `handlers/`, by key.

ApiVersions, the dispatcher and the metrics read this table. A new API needs a file there, its permissions in
`kafka/permissions.py`, and an entry in `kafka/audited.py` if it is an administrative change.
"""

from importlib import import_module
from pkgutil import iter_modules

from . import handlers
from .kafka.dispatch import Api


def _collected() -> dict[int, Api]:
    names = [module.name for module in iter_modules(handlers.__path__, f"{handlers.__name__}.") if not module.ispkg]
    table: dict[int, Api] = {}
    for api in [import_module(name).API for name in names]:
        assert table.setdefault(api.key, api) is api, f"two files handle {api.name}"
    return dict(sorted(table.items()))


API_TABLE = _collected()
