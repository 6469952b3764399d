"""The routes. `topics`, `produce` and `consumers` are REST Proxy v2; `records` and `reading` need no state in the gateway.

Change here: a route, its body, and its description in OpenAPI.
"""

from . import consumers, produce, reading, records, topics

ROUTERS = [module.router for module in (topics, produce, consumers, records, reading)]
