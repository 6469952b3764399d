"""Builds the image, checks that a Compose cluster survives a killed leader, and then checks a secured cluster."""

import argparse
import shlex
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import tenacity

from quorumlog.admin import Servers
from quorumlog.admin.schemas.choice import registry_of
from tests.cluster.leaders import busiest_leader, in_sync_of
from tests.compose.console import check_console
from tests.compose.development import check_development_setup
from tests.compose.gateway import check_gateway
from tests.compose.health_check import print_health_check_cost
from tests.compose.image import check_image
from tests.compose.ledger import PARTITIONS, BrokenPromiseError, Ledger
from tests.compose.secured import OTHER_HOST, OVERRIDES, check_address_change, check_authentication
from tests.compose.stack import NODES, EngineError, Stack, build_image, compose_command, step
from tests.support.events import create_topic

TOPIC = "orders"


@tenacity.retry(
    retry=tenacity.retry_if_exception_type(BrokenPromiseError),
    wait=tenacity.wait_fixed(0.5),
    stop=tenacity.stop_after_delay(60),
    reraise=True,
)
def wait_until_in_sync(stack: Stack) -> None:
    """Wait until every partition has three in-sync replicas. Raises BrokenPromiseError after 60 seconds."""
    in_sync = in_sync_of(stack.bootstrap_servers, TOPIC)
    if {len(nodes) for nodes in in_sync.values()} != {3}:
        raise BrokenPromiseError(f"in-sync replicas by partition: {in_sync}")


def kill_the_leader(stack: Stack, ledger: Ledger) -> int:
    leader = busiest_leader(stack.bootstrap_servers, TOPIC)
    with (
        step(f"kill node-{leader}, which leads most partitions, while 2,000 records are produced"),
        ThreadPoolExecutor(1) as executor,
    ):
        killed = executor.submit(stack.kill, leader)
        ledger.produce(2_000, per_second=400)
        killed.result(timeout=30)
    print(f"  longest wait for an acknowledgment: {ledger.longest_wait_seconds:.2f} s")
    with step("read everything from the two nodes that are left"):
        ledger.verify()
    return leader


def bring_back(stack: Stack, ledger: Ledger, node: int) -> None:
    with step(f"start node-{node} again, wait until it is healthy and in sync"):
        stack.start(node)
        stack.wait_until_healthy()
        wait_until_in_sync(stack)
    with step("produce 1,000 more and read everything"):
        ledger.produce(1_000, per_second=1_000)
        ledger.verify()


def stop_and_start_all(stack: Stack, ledger: Ledger) -> None:
    with step("stop all three cleanly"):
        stack.stop(*NODES)
        codes = stack.exit_codes()
        if set(codes.values()) != {0}:
            raise BrokenPromiseError(f"exit codes after a clean stop: {codes}")
    with step("start them again on their volumes"):
        stack.up()
        stack.wait_until_healthy()
    with step("read everything"):
        ledger.verify()


def check_cluster(stack: Stack) -> None:
    with step("start three containers and wait until they are healthy"):
        stack.up()
        stack.wait_until_healthy()
    with step("measure the health check"):
        print_health_check_cost(stack)
    with step("run commands without options in each container"):
        for node, command in zip(NODES, ("cluster health --wait 60", "schema list", "support-bundle cluster.zip"), strict=True):
            stack.execute(node, "quorumlog", *command.split())
    with step("find the schema registry of each node from the host"):
        for address in stack.bootstrap_servers.split(","):
            registry_of(None, Servers(address)).subjects()
    ledger = Ledger(stack.bootstrap_servers, TOPIC)
    with step("create a topic and produce 2,000 records from the host"):
        create_topic(stack.bootstrap_servers, TOPIC, partitions=PARTITIONS)
        ledger.produce(2_000, per_second=1_000)
    killed = kill_the_leader(stack, ledger)
    with step("use the console while the node is down"):
        check_console(stack, TOPIC)
    bring_back(stack, ledger, killed)
    stop_and_start_all(stack, ledger)
    with step("start the gateway"):
        check_gateway(stack, TOPIC)
    print(f"all {len(ledger.acknowledged):,} acknowledged records are there, once and in order")


def check_secured(compose: Sequence[str]) -> None:
    stack = Stack(compose, project="quorumlog-secure-test", overrides=OVERRIDES)
    with step("a new cluster with docker-compose.secure.yml: admin gets in, nobody else does"), running(stack, keep=False):
        stack.up()
        stack.wait_until_healthy()
        check_authentication(stack)
        with step("the same cluster at another address"):
            check_address_change(stack, Stack(compose, project="quorumlog-secure-test", host=OTHER_HOST, overrides=OVERRIDES))


@contextmanager
def running(stack: Stack, *, keep: bool) -> Iterator[None]:
    """Remove the stack's containers after the block unless `keep` is set, and print their logs if the block fails."""
    try:
        yield
    except Exception as error:
        print(stack.logs(lines=80), f"FAILED: {error!r}", sep="\n")
        raise
    finally:
        if not keep:
            stack.down()


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.compose", description=__doc__)
    parser.add_argument("--compose", type=shlex.split, help="the Compose command (default: what is installed)")
    parser.add_argument("--keep", action="store_true", help="leave the containers running")
    arguments = parser.parse_args()
    try:
        compose = arguments.compose or compose_command()
        stack = Stack(compose)
    except EngineError as error:
        raise SystemExit(f"NOT RUN: {error}") from error
    with step("build the image"):
        build_image()
    with step("check its size, its libraries, and the health of a cluster in memory"):
        check_image()
    with step("run an application beside the image for development, behind a proxy"):
        check_development_setup(compose)
    with running(stack, keep=arguments.keep):
        check_cluster(stack)
    if not arguments.keep:  # its ports are the same
        check_secured(compose)


if __name__ == "__main__":
    main()
