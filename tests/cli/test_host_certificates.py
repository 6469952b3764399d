"""Tests of host certificates, each of which identifies all nodes of one host."""

import datetime
import re
import subprocess
from contextlib import suppress
from pathlib import Path

import pytest

from quorumlog.host import loop
from quorumlog.host.peer_identity import PeerCredentials, PeerRefused, check_certificate
from quorumlog.local.certificates import host_pair, make_certificates
from quorumlog.node.config import load_config
from quorumlog.node.kafka.tls.certificates import Certificates
from tests.host.certificates import make_authority
from tests.host.echo_peers import CLUSTER, LOOPBACK, TIMEOUT_S, serving

PAGE = Path(__file__).parents[2] / "docs" / "operations" / "hosts.md"


@pytest.fixture
def certs(run, tmp_path):
    return lambda *words: run("certs", "--dir", tmp_path, "--cluster-id", CLUSTER, *words)


def accepted(pem, cluster_id=CLUSTER):
    node_ids = []
    for node_id in range(-200, 2200):
        with suppress(PeerRefused):
            check_certificate(pem, cluster_id=cluster_id, node_id=node_id)
            node_ids.append(node_id)
    return node_ids


async def exchange(directory, source, destination):
    """Make an RPC call and open a stream between two nodes, because the two use different TLS implementations."""

    async def who(caller, _request):
        return b"%d" % caller

    async with (
        serving(source, PeerCredentials.read(directory, source)) as (first, _),
        serving(destination, PeerCredentials.read(directory, destination)) as (second, port),
    ):
        first.set_address(destination, LOOPBACK, port)
        second.serve_call("who", who)
        assert await first.call(destination, "who", b"", TIMEOUT_S) == b"%d" % source
        await (await first.connect(destination, "echo", TIMEOUT_S)).close()


def test_a_host_certificate_identifies_exactly_the_nodes_of_its_host(certs, tmp_path):
    certs("--hosts", "a.example, b.example", "--nodes", "7", "--client", "host-2")
    pem = (tmp_path / "host-2.pem").read_bytes()
    assert accepted(pem) == list(range(201, 300))
    assert accepted(pem, "other") == accepted((tmp_path / "client-host-2.pem").read_bytes()) == []
    for source, destination in ((101, 299), (101, 102), (7, 201), (201, 7)):
        loop.run(exchange(tmp_path, source, destination))


def test_the_names_in_a_host_certificate_must_agree_with_its_subject(tmp_path):
    assert accepted(make_authority().credentials("host-1", CLUSTER).certificate_pem) == []
    make_certificates(tmp_path, cluster_id=CLUSTER, specs=[host_pair(CLUSTER, 1, ["node-201"])], validity=datetime.timedelta(1))
    assert accepted((tmp_path / "host-1.pem").read_bytes()) == []


def test_hosts_keep_their_numbers(certs):
    assert certs("--hosts", "a,b").exit_code == certs("--hosts", "a,b,c").exit_code == 0
    assert "another machine is host 2" in certs("--hosts", "a,c").output
    assert "names a twice" in str(certs("--hosts", "a,b,c,a").exception)


def test_a_running_node_switches_to_a_host_certificate_and_renews_it(certs, tmp_path):
    certs("--hosts", "a", "--nodes", "101", "--days", 1)
    settings = {"node_id": "101", "cluster_id": CLUSTER, "data_dir": "unused", "voters": "101@127.0.0.1:19192"}
    held = Certificates(load_config(environment={}, overrides=settings | {"certs_dir": str(tmp_path)}))
    for name in ("node-101", "host-1"):
        assert held.of_node.value.certificate_pem == (tmp_path / f"{name}.pem").read_bytes()
        assert "other nodes expires" in held.warning()
        for ending in ("pem", "key"):
            (tmp_path / f"{name}.{ending}").unlink()
        held.refresh()
    certs("--hosts", "a")
    held.refresh()
    assert held.of_node.value.certificate_pem == (tmp_path / "host-1.pem").read_bytes() and held.warning() is None


@pytest.mark.slow
@pytest.mark.needs("openssl")
def test_the_manuals_signing_request_works_with_an_external_ca(tmp_path):
    [request] = re.findall(r"openssl req .*?\n\n", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    script = f"""{request.replace("O=prod", f"O={CLUSTER}")}
        openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.pem -subj /O=Company/CN=Root
        openssl x509 -req -in host-1.csr -CA ca.pem -CAkey ca.key -copy_extensions copy -out host-1.pem"""
    subprocess.run(["bash", "-euc", script], cwd=tmp_path, check=True, capture_output=True, timeout=60)
    assert accepted((tmp_path / "host-1.pem").read_bytes()) == list(range(101, 200))
    loop.run(exchange(tmp_path, 101, 199))


def test_a_host_cannot_have_the_name_of_a_node_of_another(certs, tmp_path):
    for words in (["node-101,node-102"], ["a,b", "--host", "Node-201"]):
        result = certs("--hosts", *words)
        assert result.exit_code == 1 and "full domain name" in result.output and not list(tmp_path.glob("*.pem"))
    assert certs("--hosts", "node-1,node-102.example").exit_code == 0
