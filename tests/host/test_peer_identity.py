import contextlib
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumlog.host.peer_identity import Hello, PeerCredentials, PeerRefused, check_caller, check_certificate, is_loopback
from tests.host.certificates import make_authority


@given(st.text(), st.integers(0, 2**31 - 1), st.integers(0, 2**31 - 1))
def test_a_hello_round_trips(cluster_id: str, source: int, destination: int) -> None:
    """A Hello is unchanged after it is encoded as metadata and decoded again."""
    try:
        cluster_id.encode()
    except UnicodeEncodeError:
        return
    hello = Hello(cluster_id, source, destination)
    assert Hello.from_metadata(hello.to_metadata()) == hello


@given(st.lists(st.tuples(st.sampled_from([key for key, _ in Hello("c", 1, 2).to_metadata()]), st.text() | st.binary())))
def test_any_metadata_is_read_or_refused(metadata: list[tuple[str, str | bytes]]) -> None:
    """Parsing arbitrary metadata as a Hello raises no error other than PeerRefused."""
    with contextlib.suppress(PeerRefused):
        Hello.from_metadata(metadata)


@pytest.mark.parametrize(
    ("address", "accepted"), [("127.0.0.1", True), ("::1", True), ("10.0.0.1", False), ("2001:db8::1", False), ("", False)]
)
def test_without_certificates_only_loopback_is_accepted(address: str, accepted: bool) -> None:
    """Without certificates, a peer is accepted only if it connects from a loopback address."""
    if accepted:
        check_caller(Hello("c", 1, 2), certificates=None, host=address)
    else:
        with pytest.raises(PeerRefused, match="only peers on loopback"):
            check_caller(Hello("c", 1, 2), certificates=None, host=address)


def test_trust_in_the_network_admits_any_address_but_does_not_replace_a_certificate() -> None:
    check_caller(Hello("c", 1, 2), certificates=None, host="10.0.0.1", trusts_network=True)
    with pytest.raises(PeerRefused, match="no certificate"):
        check_caller(Hello("c", 1, 2), certificates=[], host="10.0.0.1", trusts_network=True)


def test_a_caller_without_certificate_or_with_rubbish_is_refused() -> None:
    """If certificates are in use, a caller without a valid certificate is refused even on loopback."""
    for proven in ((), (b"rubbish",)):
        with pytest.raises(PeerRefused, match="certificate"):
            check_caller(Hello("c", 1, 2), certificates=proven, host="127.0.0.1")


def test_credentials_are_read_by_the_names_of_the_files(tmp_path: Path) -> None:
    """Credentials are read from ca.pem, node-<id>.pem and node-<id>.key, and the error names a missing file."""
    made = make_authority().credentials("node-7", "c")
    (tmp_path / "ca.pem").write_bytes(made.ca_pem)
    (tmp_path / "node-7.pem").write_bytes(made.certificate_pem)
    with pytest.raises(FileNotFoundError, match=r"node-7\.key"):
        PeerCredentials.read(tmp_path, 7)
    (tmp_path / "node-7.key").write_bytes(made.key_pem)
    assert PeerCredentials.read(tmp_path, 7) == made
    check_certificate(made.certificate_pem, cluster_id="c", node_id=7)


def test_only_loopback_addresses_and_localhost_count_as_loopback() -> None:
    """No host name other than localhost counts as loopback, because other names can resolve to any address."""
    assert [is_loopback(host) for host in ("127.3.2.1", "::1", "localhost", "example.org", "0.0.0.0", "")] == [True] * 3 + [
        False
    ] * 3
