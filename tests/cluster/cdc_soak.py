"""A CDC soak test: kills captures, the database and nodes while tables change, then compares events with tables.

python -m tests.cluster.cdc_soak --database mariadb --seconds 300 --seed 7

`mysql` needs `mysqld` in the PATH, and `mongodb` needs `mongod`.
"""

import argparse
import random
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from contextlib import AbstractContextManager
from itertools import cycle
from pathlib import Path

from quorumlog.testing import LocalCluster
from tests.cluster.stocks import MongoStock, MySqlStock, PostgresStock, Stock
from tests.cluster.warehouse import Warehouse, differences
from tests.support.databases import Server, maria_server, mongo_server, mysql_server, postgres_server

DATABASES: dict[str, tuple[Callable[[], AbstractContextManager[Server]], Callable[..., Stock]]] = {
    "postgres": (postgres_server, PostgresStock),
    "mariadb": (maria_server, MySqlStock),
    "mysql": (mysql_server, MySqlStock),
    "mongodb": (mongo_server, MongoStock),
}
FAULTS = ("kill the captures", "kill the captures", "pause the captures", "crash the database", "kill a node")
PAUSE_S = 7.0  # long enough for another capture to take over


def inject(fault: str, warehouse: Warehouse, server: Server, cluster: LocalCluster, node: int) -> None:
    match fault:
        case "kill the captures":
            warehouse.kill_captures()
            warehouse.start_capture()
            warehouse.start_capture()
        case "pause the captures":
            with warehouse.paused_captures():
                warehouse.start_capture()
                time.sleep(PAUSE_S)
        case "crash the database":
            server.crash()
            server.start()
            warehouse.start_capture()  # those that were just starting have ended
        case "kill a node":
            cluster.kill(node)
            time.sleep(2)
            cluster.start(node, wait=False)


def soak(database: str, seconds: float, seed: int, rows: int) -> bool:
    new_server, new_stock = DATABASES[database]
    rng, faults = random.Random(seed), Counter[str]()
    order = cycle(rng.sample(FAULTS, len(FAULTS)))  # a short run has each of them, too
    with (
        tempfile.TemporaryDirectory() as directory,
        new_server() as server,
        LocalCluster(nodes=3) as cluster,
        Warehouse(new_stock(server), cluster.bootstrap_servers, Path(directory), rows=rows) as warehouse,
    ):
        warehouse.start_capture()
        warehouse.open(sys.maxsize)
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            time.sleep(rng.uniform(1, 20))
            fault = next(order)
            inject(fault, warehouse, server, cluster, rng.randint(1, 3))
            faults[fault] += 1
        warehouse.close()
        warehouse.finish()
        wrong = differences(warehouse, cluster.bootstrap_servers)
    print(f"{len(wrong)} differences; {dict(faults)}")
    print("\n".join(difference[:300] for difference in wrong[:10]))
    return not wrong


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--database", choices=DATABASES, default="postgres")
    parser.add_argument("--seconds", type=float, default=120)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--rows", type=int, default=50_000, help="of each table, before the first capture")
    arguments = parser.parse_args()
    sys.exit(0 if soak(arguments.database, arguments.seconds, arguments.seed, arguments.rows) else 1)
