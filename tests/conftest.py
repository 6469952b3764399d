"""For all tests."""

import gc

import pytest
from hypothesis import HealthCheck, settings

from tests.machine import require

# How long an example takes says something of the machine only, and machines are busy.
settings.register_profile("quorumlog", deadline=None, suppress_health_check=[HealthCheck.too_slow])
settings.load_profile("quorumlog")

# `make test-rest` runs these folders beside the others, which mostly wait for nodes and may need fixed ports or root.
# Both halves should take about the same time.
BESIDE = tuple(f"tests/{name}/" for name in ("connect", "host", "lake", "metadata", "raft", "registry", "sim", "upgrade", "web"))


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        item.add_marker(pytest.mark.xdist_group("beside" if item.nodeid.startswith(BESIDE) else "nodes"))


def pytest_collection_finish() -> None:
    """Otherwise each full garbage collection searches thousands of tests and their modules, and pauses the test that runs."""
    gc.freeze()


def pytest_runtest_setup(item: pytest.Item) -> None:
    """`@pytest.mark.root("mounts")` names what the machine must permit."""
    if item.get_closest_marker("process"):
        gc.collect()  # ports are used again: an earlier test's unclosed producer would connect, and create its topic
    for marker in item.iter_markers("root"):
        for need in marker.args:
            require(need)
