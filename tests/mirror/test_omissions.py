"""Tests of how a mirror's plan reports the topics that it will not copy."""

import pytest

from quorumlog.metadata.mirror_omissions import omitted_topics


@pytest.mark.parametrize("pattern", [None, "orders", ".*"])
def test_schemas_that_stay_behind_are_named_once(pattern):
    (line,) = omitted_topics({"_schemas", "__consumer_offsets"}, pattern)
    assert "--schemas copies" in line
