"""Tests of the remaining validity of node certificates, and of the expiry warnings."""

from quorumlog.admin.nodes import DAY_S, Facts

NOW = 1_800_000_000


def test_certificates_that_expire_soon_are_warnings() -> None:
    """A certificate that has expired or expires soon causes a warning with its expiry date in UTC."""
    facts = Facts("0.2.0", {"clients": NOW + 3 * DAY_S + 5, "other nodes": NOW - 1, "http": NOW + 14 * DAY_S})
    assert facts.days_left(NOW) == {"clients": 3, "other nodes": -1, "http": 14}
    assert facts.warnings(2, NOW) == [
        "the certificate of node 2 for clients expires on 2027-01-18",
        "the certificate of node 2 for other nodes expired on 2027-01-15",
    ]
    assert Facts().warnings(2, NOW) == []
