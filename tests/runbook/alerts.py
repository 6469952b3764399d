"""Helpers that run a Prometheus against a test cluster, to evaluate the rules of deploy/monitoring/alerts.yml.

A test cannot wait for hours, so each range of a rule becomes a few seconds, and `for` is left out. The thresholds stay.
"""

import json
import os
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from urllib.error import URLError
from urllib.parse import urlencode
from urllib.request import urlopen

import yaml

from quorumlog.local.processes import spawn
from quorumlog.testing import Controls
from tests.node.telemetry.alert_rules import RULES
from tests.support.ports import free_port
from tests.support.waiting import wait_until

EXPRESSIONS = {rule["alert"]: rule["expr"] for rule in RULES}
QUICK_DISCOVERY = "--scrape.discovery-reload-interval=100ms"  # or the first scrape waits for 5 s


class Prometheus:
    """A client that queries a running Prometheus server and sets its scrape targets."""

    def __init__(self, address: str, targets_file: Path) -> None:
        self._address = address
        self._targets_file = targets_file

    def discover(self, nodes: Sequence) -> None:
        """Replace the scrape targets with the given nodes, as Kubernetes service discovery does with running pods."""
        new = self._targets_file.with_suffix(".new")
        new.write_text(json.dumps([{"targets": [node.http for node in nodes]}]))
        new.replace(self._targets_file)

    def query(self, expression: str) -> list[dict]:
        """Evaluate a PromQL expression and return the resulting series, or raise URLError."""
        with urlopen(f"http://{self._address}/api/v1/query?{urlencode({'query': expression})}", timeout=30) as response:
            return json.load(response)["data"]["result"]

    def has_scraped(self, node_count: int) -> bool:
        """Return whether the latest scrape succeeded for at least `node_count` nodes."""
        try:
            return len(self.query("up == 1")) >= node_count
        except URLError:  # it is starting
            return False


def expression_of(alert: str, range_s: int) -> str:
    """Return the condition of an alert, with each range shortened to `range_s`."""
    return re.sub(r"\[\d+[mh]\]", f"[{range_s}s]", EXPRESSIONS[alert])


@contextmanager
def scraping(cluster: Controls, directory: Path, interval_s: int) -> Iterator[Prometheus]:
    """Run a Prometheus that scrapes all nodes, and yield its client once every node has been scraped."""
    targets_file = directory / "targets.json"
    job = {"job_name": "quorumlog", "file_sd_configs": [{"files": [str(targets_file)]}]}
    directory.mkdir()
    config = {"global": {"scrape_interval": f"{interval_s}s"}, "scrape_configs": [job]}
    (directory / "prometheus.yml").write_text(yaml.safe_dump(config))
    port = free_port()
    address = f"127.0.0.1:{port}"
    prometheus = Prometheus(address, targets_file)
    prometheus.discover(cluster.nodes)
    files = [f"--config.file={directory / 'prometheus.yml'}", f"--storage.tsdb.path={directory / 'data'}"]
    command = [shutil.which("prometheus"), *files, QUICK_DISCOVERY, f"--web.listen-address={address}"]
    with spawn(command, directory / "log", dict(os.environ), die_with_parent=True) as process:
        try:
            wait_until(lambda: prometheus.has_scraped(len(cluster.nodes)))
            yield prometheus
        finally:
            process.kill()
