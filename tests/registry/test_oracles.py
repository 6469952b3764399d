"""Short differential tests of the registry against reference implementations.

`python -m tests.registry` runs the long versions.
"""

import pytest

from tests.registry import oracle_avro, oracle_json, oracle_patterns, oracle_protobuf


@pytest.mark.slow
def test_protobuf_schemas_mean_what_they_mean_to_protoc() -> None:
    assert oracle_protobuf.run(range(25))["valid"] >= 15


@pytest.mark.slow
def test_a_compatible_json_schema_accepts_the_old_documents() -> None:
    counts = oracle_json.run(range(25))
    assert counts["compatible"] > 100 and counts["incompatible"] > 30


@pytest.mark.extended
@pytest.mark.needs("java", "node")
@pytest.mark.parametrize(("oracle", "verdict"), [(oracle_avro, "valid"), (oracle_patterns, "matched")], ids=["java", "node"])
def test_avro_schemas_and_patterns_mean_what_they_mean_to_java_and_javascript(oracle, verdict) -> None:
    assert oracle.run(range(2_000))[verdict] > 600
