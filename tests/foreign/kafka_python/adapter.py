"""A pytest plugin that supplies what the source distribution of kafka-python leaves out: test/__init__.py and test/service.py."""

import sys
from pathlib import Path


class ExternalService:
    """A stub for the class with which kafka-python's tests represent an already running broker."""

    def __init__(self, host: str, port: int) -> None:
        pass


class SpawnedService:
    def __init__(self, *_: object) -> None:
        raise NotImplementedError("this test starts its own Kafka")


Path("test/__init__.py").touch()  # otherwise `test` is the package of the standard library
sys.modules["test.service"] = sys.modules[__name__]
