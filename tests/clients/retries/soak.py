"""A soak test that kills services and nodes while records are retried, and checks the outcome of each record.

python -m tests.clients.retries.soak --seconds 120 --seed 7
"""

import argparse
import sys
import time
from random import Random

from quorumlog.testing import LocalCluster
from tests.clients.retries.judging import RetryTrial
from tests.clients.retries.service import KILLS, TOO_LARGE
from tests.support.events import create_topic

NAMES = ("a", "b")
FINISH_S = 600.0


def soak(seconds: float, seed: int, count: int) -> bool:
    """Kill services and nodes for `seconds`, and return whether all `count` records got their planned outcome."""
    rng = Random(seed)
    with LocalCluster(nodes=3, ready_timeout_s=300) as cluster:
        for topic in ("orders", "done"):
            create_topic(cluster.bootstrap_servers, topic, partitions=3)
        with RetryTrial(cluster.bootstrap_servers, "orders", "done") as trial:
            trial.produce(rng, count, keys=count // 20, special={count // 2: KILLS, count // 3: TOO_LARGE})
            for name in NAMES:
                trial.start(name, is_static=False)
            end, killed, ended = time.monotonic() + seconds, 0, 0
            while time.monotonic() < end + FINISH_S:
                time.sleep(rng.uniform(1, 8))
                for name in NAMES:
                    if trial.processes[name].poll() is not None:  # by the record that does this
                        ended += 1
                        trial.start(name, is_static=False)
                if time.monotonic() < end:
                    name = rng.choice(NAMES)
                    trial.kill(name)
                    trial.start(name, is_static=False)
                    killed += 1
                    if rng.random() < 0.3:
                        node_id = rng.randint(1, 3)
                        cluster.kill(node_id)
                        time.sleep(1)
                        cluster.start(node_id)
                elif trial.is_finished():
                    break
            problems = trial.problems()
            statuses = trial.stop()
    print(
        f"{count} records, {killed} services killed, {ended} ended by a record, exit status {statuses}; {len(problems)} problems"
    )
    print(*problems[:10], sep="\n")
    return not problems


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--count", type=int, default=3000)
    arguments = parser.parse_args()
    sys.exit(0 if soak(arguments.seconds, arguments.seed, arguments.count) else 1)
