"""Tests of mirroring from a source that requires TLS with a password or a client certificate."""

import pytest
from cryptography.hazmat.primitives import serialization

from quorumlog.admin import Admin
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.mirrors.status import resource_of
from quorumlog.testing import LocalCluster
from tests.cluster.listeners import cluster_with
from tests.mirror.operating import run, values, wait_for, write
from tests.node.certificates import Authority

pytestmark = [pytest.mark.process, pytest.mark.slow]
PASSWORD = "sé,cret=1"


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(scope="module")
def old(authority):
    node = authority.pair("node")
    settings = {"tls_certificate_file": node.certificate, "tls_key_file": node.key, "tls_ca_file": authority.file}
    settings |= {"tls_client_auth": "required", "tls_principal_mapping_rules": "RULE:^CN=(.*)$/$1/"}
    settings |= {"super_users": "User:ANONYMOUS", "authorization": "acl"}
    with cluster_with({"SSL": "SSL", "SASL_SSL": "SASL_SSL"}, nodes=1, **settings) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def new():
    with LocalCluster(nodes=1) as cluster:
        yield cluster


def allow(cluster, topic, operation):
    with Admin(cluster.bootstrap_servers) as admin:
        admin.acls.create([Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, "User:alice", "*", operation, Permission.ALLOW)])


def source_config(file, old, authority, listener, **more):
    properties = {"bootstrap.servers": old.bootstrap(listener), "security.protocol": listener, "ssl.ca.location": authority.file}
    properties |= {name.replace("_", "."): value for name, value in more.items()}
    file.write_text("".join(f"{name}={value}\n" for name, value in properties.items()))
    return "--source-config", file


def everything_shown(new, name):
    with Admin(new.bootstrap_servers) as admin:
        settings = admin.configs.describe(resource_of(name))
    return f"{settings} {run(new, 'mirror', 'describe', name, '--output', 'json').output} {new.log(1)}"


def test_a_password_is_checked_used_replaced_and_never_shown(old, new, authority, tmp_path):
    def login(password):
        return source_config(tmp_path / "old", old, authority, "SASL_SSL", sasl_username="alice", sasl_password=password)

    write(old, old.create_topic("orders"), "a")
    run(old, "users", "create", "alice", text=f"{PASSWORD}\n")
    create = ("mirror", "create", "sasl", "--topic", "orders", "--sync-interval", 0.1)
    assert "wrong user name or password" in run(new, *create, *login("wrong"), status=1).output
    allow(old, "orders", Operation.DESCRIBE)
    allow(old, "orders", Operation.DESCRIBE_CONFIGS)
    assert "TOPIC_AUTHORIZATION_FAILED" in run(new, *create, *login(PASSWORD), status=1).output
    allow(old, "orders", Operation.READ)
    assert "cret" not in run(new, *create, *login(PASSWORD)).output
    wait_for(new, "sasl", high_watermark=1)

    run(old, "users", "delete", "alice")
    run(old, "users", "create", "alice", text="second-secret\n")
    run(new, "mirror", "alter", "sasl", *login(PASSWORD), status=1)
    run(new, "mirror", "alter", "sasl", *login("second-secret"))
    write(old, "orders", "b")
    wait_for(new, "sasl", high_watermark=2)
    assert values(new, "orders") == [(0, "a"), (1, "b")]
    assert "cret" not in everything_shown(new, "sasl")


@pytest.mark.extended
def test_a_key_in_the_file_of_the_certificate_is_used_and_never_shown(old, new, authority, tmp_path):
    pair, both = authority.pair("alice"), tmp_path / "keystore.pem"
    form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"phrase")
    both.write_bytes(
        pair.certificate.read_bytes() + serialization.load_pem_private_key(pair.key.read_bytes(), None).private_bytes(*form)
    )
    write(old, old.create_topic("payments"), "a")
    allow(old, "payments", Operation.ALL)
    config = source_config(tmp_path / "old", old, authority, "SSL", ssl_keystore_location=both, ssl_key_password="phrase")
    run(new, "mirror", "create", "tls", "--topic", "payments", *config)
    wait_for(new, "tls", high_watermark=1)
    assert "PRIVATE KEY" not in everything_shown(new, "tls")
