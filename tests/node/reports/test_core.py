"""Tests of the reports that a node gives about itself and other nodes when a client requests them by name."""

import json
import time
from importlib.metadata import version

from quorumlog.node.config import load_config
from quorumlog.wire.reports import FACTS, PLACES
from tests.metadata.given import broker_record, image_of
from tests.node.certificates import Authority
from tests.node.reports.broker_reports import of_broker


def test_a_node_reports_its_version_and_certificate_expiry(tmp_path):
    """A node reports its version and, with TLS, the expiry of its certificates, but only on request."""
    pair = Authority(tmp_path).pair("server")
    plain = {"node_id": "1", "cluster_id": "c", "data_dir": "d", "voters": "1@h:1"}
    files = {"tls_certificate_file": str(pair.certificate), "tls_key_file": str(pair.key), "http_tls": "true"}
    assert of_broker((), config=load_config(environment={}, overrides=plain)) == []
    for settings, uses in ((plain, []), (plain | files, ["clients"])):
        [entry] = of_broker([FACTS.name], config=load_config(environment={}, overrides=settings))
        facts = json.loads(entry.value)
        assert facts["version"] == version("quorumlog")
        assert list(facts["certificates"]) == uses
        assert all(at > time.time() for at in facts["certificates"].values())


def test_hosts_and_racks_are_reported_only_on_request():
    image = image_of([broker_record(1, 1, host="m1", rack="a"), 2])
    assert of_broker((), image=image) == []
    [entry] = of_broker([PLACES.name, "log.retention.ms"], image=image)
    assert json.loads(entry.value) == {"1": {"host": "m1", "rack": "a"}, "2": {"host": None, "rack": None}}
    assert entry.read_only
