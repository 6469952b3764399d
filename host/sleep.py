"""The `sleep` of a node. Nodes also run inside the tests of services, and those tests replace `asyncio.sleep` with mocks."""

from asyncio.tasks import sleep

__all__ = ["sleep"]
