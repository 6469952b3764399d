"""A few attempts of each attack; how long other clients wait says nothing on a busy machine, so it is not judged."""

from collections.abc import Iterator

import pytest

from .catalogue import ATTACKS
from .neighbour import TOPIC, Neighbour
from .stage import AttackedNode, stage
from .trial import Calm, tried
from .users import create

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def place() -> Iterator[AttackedNode]:
    with stage(is_quick=True) as place:
        create(place, [TOPIC])
        yield place


@pytest.fixture(scope="module")
def neighbour(place: AttackedNode) -> Iterator[Neighbour]:
    with Neighbour(place.insider) as neighbour:
        yield neighbour


@pytest.mark.parametrize("name", ATTACKS)
def test_an_attack_has_no_effect(place: AttackedNode, neighbour: Neighbour, name: str) -> None:
    """The node refuses it, needs little more memory, and goes on serving others."""
    attack = ATTACKS[name]
    result = tried(name, attack, attack.count_quick, place, neighbour, Calm(memory_mib=200, p99_ms=[]))
    assert not result.wrong, result
