"""Runs the commands of all tutorials in one directory, on one cluster of node processes (`make tutorials`)."""

import tempfile
from pathlib import Path

from quorumlog.testing import LocalCluster
from tests.clients import cache
from tests.docs.blocks import ROOT, TUTORIALS, follow


def main() -> None:
    engine = Path(cache.python(ROOT / "tests" / "streams" / "quix" / "requirements.txt")).parents[1]
    with LocalCluster() as cluster, tempfile.TemporaryDirectory(prefix="quorumlog-tutorials-") as directory:
        Path(directory, "engine").symlink_to(engine)
        for page in TUTORIALS:
            follow(page.read_text(), Path(directory), {"QUORUMLOG_BOOTSTRAP_SERVER": cluster.bootstrap_servers})
            print(f"passed: {page.name}", flush=True)


if __name__ == "__main__":
    main()
