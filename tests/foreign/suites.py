"""Definitions of the third-party test suites: their sources, their cluster settings, and their known failures."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from quorumlog.testing import Cluster
from tests.clients import cache
from tests.foreign.outcomes import Explanation

HERE = Path(__file__).parent
NOT_RUN = """\
NOT RUN: the tests of aiokafka and Quix Streams. PyPI and Debian do not have them: aiokafka's source distributions contain no
tests, and Quix Streams has only wheels. In their place run kafka-python, from which aiokafka derives, and confluent-kafka,
on which Quix Streams is built."""


@dataclass(frozen=True, slots=True)
class Suite:
    """A third-party pytest suite, with its source archive, cluster settings and known failures.

    `folder` has the suite's requirements.txt, and the pytest plugin adapter.py.
    """

    name: str
    version: str
    folder: Path
    archive: Callable[[], Path]
    tests: str
    count: int  # of its tests: a run that collects fewer is incomplete
    settings: Mapping[str, object]
    environment: Callable[[Cluster], dict[str, str]]
    explanations: tuple[Explanation, ...]


@dataclass(frozen=True, slots=True)
class GoSuite:
    """A third-party Go test suite that runs against three node processes. `folder` has the go.mod and go.sum that pin it."""

    name: str
    version: str
    folder: Path
    package: str
    tests: str  # a regular expression
    count: int
    environment: Mapping[str, str]
    explanations: tuple[Explanation, ...] = ()


KAFKA_PYTHON = Suite(
    name="kafka-python",
    version="3.0.13",
    folder=HERE / "kafka_python",
    archive=partial(
        cache.pypi_source, "kafka-python==3.0.13", "27161a9f5e0620eb6ec88324e0b3bd16e86d85d204bd29f8b5e8da351f6d11d0"
    ),
    tests="test/integration",
    count=67,
    # What the tests assume of their own Kafka.
    settings={
        "num_partitions": 4,
        "authorization": "acl",
        "allow_everyone_if_no_acl_found": True,
        "group_min_session_timeout_ms": 1000,
    },
    environment=lambda cluster: {
        "KAFKA_URI": f"kafka://{cluster.bootstrap_servers}",
        "KAFKA_VERSION": "4.3.0",
        "KAFKA_ROOT": ".",  # the directory of Kafka's scripts must exist
    },
    explanations=(
        Explanation("test_create_partitions", "broker 0 is not registered", "expects a broker with the id 0; ids begin at 1"),
        Explanation("test_*ssl*", "kafka.properties", "starts its own Kafka with TLS, and never connects to the cluster"),
    ),
)

CONFLUENT = Suite(
    name="confluent-kafka",
    version="1.7.0",
    folder=HERE / "confluent",
    archive=partial(
        cache.debian_source,
        "p/python-confluent-kafka/python-confluent-kafka_1.7.0.orig.tar.xz",
        "fdb50f6dd653657c80b3d555e6c3f531875b87f92143f7043b577f067f02ff56",
    ),
    tests="tests/integration",
    count=62,
    # Kafka's default. test_cooperative_rebalance_1 fails if a consumer can join an empty group within one second.
    settings={"group_initial_rebalance_delay_ms": 3000},
    environment=lambda cluster: {"BROKERS": cluster.bootstrap_servers, "SR_URL": cluster.schema_registry_url},
    explanations=(
        Explanation(
            "test_api_get_register_schema_invalid",
            "assert 422 == 500",
            'expects the status 500 for an invalid schema, and calls that "not as documented"; the registry responds with 422',
        ),
    ),
)

FRANZ_GO = GoSuite(
    name="franz-go",
    version="1.22.3",
    folder=HERE / "franz_go",
    package="github.com/twmb/franz-go/pkg/kgo",
    tests="^TestShareGroup",
    count=4,
    environment={"KGO_TEST_RECORDS": "50000", "KGO_LOG_LEVEL": "none"},
)

SUITES: dict[str, Suite | GoSuite] = {suite.name: suite for suite in (KAFKA_PYTHON, CONFLUENT, FRANZ_GO)}
