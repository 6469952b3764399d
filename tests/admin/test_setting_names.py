"""Tests of the error messages for unknown names of settings, topics and quotas."""

import pytest

from quorumlog.admin import InvalidInput
from quorumlog.admin.suggest import refuse_unknown, unknown

KNOWN = {"retention.ms", "segment.ms", "cleanup.policy"}


def test_a_typing_error_is_answered_with_the_name_that_was_meant() -> None:
    """The error for a misspelled setting suggests the closest name, and lists all valid names."""
    with pytest.raises(InvalidInput) as refusal:
        refuse_unknown("topic", ["segment.ms", "retnetion.ms"], KNOWN)
    assert "\n".join([str(refusal.value), *refusal.value.details]) == (
        "topics have no setting 'retnetion.ms'; did you mean 'retention.ms'?\nThere are:\n"
        "  cleanup.policy\n  retention.ms\n  segment.ms"
    )


def test_known_names_pass() -> None:
    """A known setting name is accepted, and any name is accepted if the list of known names is unavailable."""
    refuse_unknown("topic", ["segment.ms"], KNOWN)
    refuse_unknown("topic", ["anything"], set())


def test_a_name_like_no_other_is_answered_without_a_guess() -> None:
    """If no similar name exists, the error suggests none, and points to the list command where there is one."""
    assert unknown("topic", "xyz", ["orders"]) == "there is no topic 'xyz'; `quorumlog topics list` shows those that exist"
    assert unknown("quota", "xyz", ["producer_byte_rate"]) == "there is no quota 'xyz'"
    assert unknown("topic", "order", ["orders", "bills"]) == "there is no topic 'order'; did you mean 'orders'?"
