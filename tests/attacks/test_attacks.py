"""Tests that run a few attempts of each attack. Latency is not checked, because it is unreliable on a busy machine."""

from collections.abc import Iterator

import pytest

from .catalogue import ATTACKS
from .neighbour import TOPIC, Neighbour
from .stage import AttackedNode, running_attacked_node
from .trial import AttackBaseline, run_attack
from .users import create

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def place() -> Iterator[AttackedNode]:
    with running_attacked_node(is_quick=True) as place:
        create(place, [TOPIC])
        yield place


@pytest.fixture(scope="module")
def neighbour(place: AttackedNode) -> Iterator[Neighbour]:
    with Neighbour(place.insider) as neighbour:
        yield neighbour


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("name", ATTACKS)
def test_an_attack_has_no_effect(place: AttackedNode, neighbour: Neighbour, name: str) -> None:
    """The node withstands each attack with little extra memory, and keeps serving other clients."""
    attack = ATTACKS[name]
    result = run_attack(name, attack, attack.count_quick, place, neighbour, AttackBaseline(memory_mib=200, p99_ms=[]))
    assert not result.wrong, result
