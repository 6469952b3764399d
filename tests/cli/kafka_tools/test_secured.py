"""Tests the wrappers of Kafka's tools against a node with TLS and SASL, with the files that Java's clients use."""

from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, load_pem_private_key, pkcs12

from quorumlog.local.certificates import make_certificates, node_pair
from tests.cli.kafka_tools.wrappers import Result, run_wrapper, words_of
from tests.cluster.listeners import ListenersCluster, cluster_with

pytestmark = [pytest.mark.process, pytest.mark.slow]

LOGIN = 'sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="ann" password="{}";'


@pytest.fixture(scope="module")
def stores(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the PEM files of a CA and a node, and the same in trust.p12 and key.p12."""
    directory = tmp_path_factory.mktemp("stores")
    pairs = make_certificates(directory, cluster_id="c", specs=[node_pair("c", 1, ["127.0.0.1"])], validity=timedelta(days=1))
    authority, certificate = (x509.load_pem_x509_certificate(pair.path.read_bytes()) for pair in pairs)
    key = load_pem_private_key(pairs[1].path.with_suffix(".key").read_bytes(), None)
    encryption = BestAvailableEncryption(b"changeit")
    (directory / "trust.p12").write_bytes(pkcs12.serialize_key_and_certificates(None, None, None, [authority], encryption))
    (directory / "key.p12").write_bytes(pkcs12.serialize_key_and_certificates(b"node", key, certificate, None, encryption))
    return directory


@pytest.fixture(scope="module")
def cluster(stores: Path) -> Iterator[ListenersCluster]:
    settings = {
        "tls_certificate_file": str(stores / "node-1.pem"),
        "tls_key_file": str(stores / "node-1.key"),
        "tls_ca_file": str(stores / "ca.pem"),
        "tls_client_auth": "required",
        "tls_principal_mapping_rules": "RULE:^.*$/admin/",
        "super_users": "User:admin;User:ANONYMOUS",
    }
    with cluster_with({"MUTUAL": "SSL", "LOGIN": "SASL_SSL"}, nodes=1, **settings) as running:
        yield running


def with_properties(line: str, address: str, file: Path, *properties: str, stdin: str = "") -> Result:
    file.write_text("\n".join(properties))
    return run_wrapper([*words_of(line, address), "--command-config", str(file)], stdin)


def test_both_kinds_of_clients_use_the_stores_of_java(cluster: ListenersCluster, stores: Path, tmp_path: Path) -> None:
    properties = [
        "security.protocol=SSL",
        f"ssl.truststore.location={stores / 'trust.p12'}",
        "ssl.truststore.password=changeit",
        f"ssl.keystore.location={stores / 'key.p12'}",
        "ssl.keystore.type=PKCS12",
        "ssl.keystore.password=changeit",
        "ssl.key.password=changeit",
    ]
    where = (cluster.bootstrap("MUTUAL"), tmp_path / "client.properties")
    assert with_properties("kafka-topics @ --create --topic tls", *where, *properties) == (0, "Created topic tls.\n", "")
    assert with_properties("kafka-console-producer @ --topic tls", *where, *properties, stdin="x\n") == (0, "", "")
    assert (
        with_properties("kafka-console-consumer @ --topic tls --from-beginning --max-messages 1", *where, *properties).out
        == "x\n"
    )
    refused = with_properties("kafka-topics @ --list", *where, *properties, "ssl.keystore.password=hunter2")
    assert refused.status == 1 and "cannot use ssl.keystore.location" in refused.err and "hunter2" not in refused.err


@pytest.mark.extended
def test_a_user_of_an_init_script_logs_in_and_has_its_acls(cluster: ListenersCluster, stores: Path, tmp_path: Path) -> None:
    for line in (
        "kafka-configs @ --alter --user ann --add-config 'SCRAM-SHA-256=[iterations=8192,password=a=b,c]'",
        "kafka-acls @ --add --allow-principal User:ann --producer --consumer --topic hers --group '*'",
    ):
        assert run_wrapper(words_of(line, cluster.bootstrap_servers)).status == 0
    where = (f"SASL_SSL://{cluster.bootstrap('LOGIN')}", tmp_path / "client.properties")
    common = ("security.protocol=SASL_SSL", "sasl.mechanism=SCRAM-SHA-256", f"ssl.truststore.location={stores / 'ca.pem'}")
    ann = (*common, LOGIN.format("a=b,c"))
    assert with_properties("cub kafka-ready -b ADDRESS 1 20", *where, *ann) == (0, "", "")
    assert with_properties("kafka-console-producer @ --topic hers", *where, *ann, stdin="x\n").status == 0
    assert with_properties("kafka-console-consumer @ --topic hers --from-beginning --max-messages 1", *where, *ann).out == "x\n"
    for line in ("kafka-console-consumer @ --topic other --timeout-ms 20000", "kafka-configs @ --describe --topic other"):
        refused = with_properties(line, *where, *ann)
        assert refused.status == 1 and "TOPIC_AUTHORIZATION_FAILED" in refused.err
    wrong = with_properties("kafka-topics @ --list", *where, *common, LOGIN.format("wrong"))
    assert wrong.status == 1 and "waiting" not in wrong.err
