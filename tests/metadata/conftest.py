"""The fixture that creates controllers for the metadata tests."""

from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from quorumlog.metadata.controller import Controller, ControllerConfig
from quorumlog.metadata.image import Image
from tests.metadata.given import uuid

ControllerOf = Callable[..., Controller]


@pytest.fixture
def controller_of() -> ControllerOf:
    """A factory that creates a controller from an image at time 0, with new topic ids counting from 0x1000."""

    def make(image: Image, **config: Any) -> Controller:
        ids = count(0x1000)
        return Controller(image, now=0.0, config=ControllerConfig(**config), new_uuid=lambda: uuid(next(ids)))

    return make
