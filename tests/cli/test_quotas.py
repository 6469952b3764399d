"""Tests of how `quorumlog quotas` parses limits and entities."""

import click
import pytest

from quorumlog.admin.diagnosis import spelling
from quorumlog.cli.access.quotas import as_node_knows, entity_of, limit_of
from quorumlog.cli.access.spelling import refuse_misspelling

NOTHING = {"user": None, "client_id": None, "ip": None, "user_default": False, "client_id_default": False, "ip_default": False}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("producer_byte_rate=10MB/s", ("producer_byte_rate", 10_000_000)),
        ("request_percentage=12.5%", ("request_percentage", 12.5)),
        ("connection_creation_rate=5/s", ("connection_creation_rate", 5)),
    ],
)
def test_limits_may_have_units(text: str, expected: tuple[str, float]) -> None:
    """A quota value may have a unit, such as 10MB/s, 12.5% or 5/s."""
    assert limit_of(text) == expected


@pytest.mark.parametrize("text", ["producer_byte_rat=5", "producer_byte_rate", "consumer_byte_rate=x", "request_percentage=half"])
def test_an_invalid_limit_is_a_usage_error(text: str) -> None:
    """An unknown quota name, or a missing or non-numeric value, is refused during argument parsing."""
    with pytest.raises(click.BadParameter):
        limit_of(text)


def test_only_valid_combinations_of_entity_options_are_accepted() -> None:
    """A quota entity may combine a user and a client id, but not a name and its default, or an IP address and a client id."""
    assert entity_of({**NOTHING, "user": "alice", "client_id_default": True}) == {"user": "alice", "client-id": None}
    for options in ({"user": "alice", "user_default": True}, {"ip": "10.0.0.1", "client_id": "app"}):
        with pytest.raises(click.UsageError):
            entity_of({**NOTHING, **options})


def test_users_and_addresses_get_the_names_that_the_node_compares() -> None:
    assert as_node_knows({"user": "User:ann", "client-id": "User:x"}) == {"user": "ann", "client-id": "User:x"}
    assert as_node_knows({"ip": "::ffff:10.0.0.5"}) == {"ip": "10.0.0.5"}


@pytest.mark.parametrize("entity", [{"user": "*"}, {"user": "<default>"}, {"user": ""}, {"client-id": "app*"}, {"ip": "0.0.0.0"}])
def test_a_quota_that_would_match_no_client_is_refused(entity: dict[str, str]) -> None:
    with pytest.raises(click.UsageError, match="--as-written"):
        refuse_misspelling(spelling.of_quota_entity(entity))
