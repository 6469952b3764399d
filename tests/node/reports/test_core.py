"""What a node says about itself and about the other nodes, for clients that request it by name."""

import json
import time
from importlib.metadata import version

from quorumlog.node.config import load_config
from quorumlog.wire.reports import FACTS, PLACES
from tests.metadata.given import broker_record, image_of
from tests.node.certificates import Authority
from tests.node.reports.broker_reports import of_broker


def test_a_node_names_its_version_and_the_end_of_its_certificates(tmp_path):
    """Without TLS there is no certificate. Nothing is returned if it is not requested."""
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


def test_places_are_returned_by_name_only():
    image = image_of([broker_record(1, 1, host="m1", rack="a"), 2])
    assert of_broker((), image=image) == []
    [entry] = of_broker([PLACES.name, "log.retention.ms"], image=image)
    assert json.loads(entry.value) == {"1": {"host": "m1", "rack": "a"}, "2": {"host": None, "rack": None}}
    assert entry.read_only
