"""Runs the Kubernetes test steps under producer load, and checks that each acknowledged record is read once."""

import os
from collections.abc import Collection

from tests.kubernetes.job import run_job, run_step
from tests.kubernetes.namespace import InstalledRelease, Namespace, wait_for
from tests.kubernetes.steps import AFTERWARDS, UNDER_LOAD, install

OPTIONS = {name: {"enabled": True} for name in ("console", "gateway", "registry", "networkPolicy")}
EXTERNAL = {"enabled": True, "host": "quorumlog-{id}.quorumlog-nodes"}  # the pods' own names stand in for load balancers


def trial(namespace: Namespace, chosen: Collection[str]) -> None:
    release = InstalledRelease(namespace, "quorumlog", image=os.environ["QUORUMLOG_OLD_IMAGE"], external=EXTERNAL, **OPTIONS)
    run_step(install, release)
    release.command("topics create ledger --partitions 10")
    with release.running("produce", "ledger") as ledger:
        wait_for("the first acknowledgment", ledger)
        for step in (candidate for candidate in UNDER_LOAD if candidate.__name__ in chosen):
            before = len(ledger())
            run_step(step, release)
            waits = [seconds or 0 for _, _, seconds in ledger()[before:]]
            print(f"    {len(waits)} records; the slowest took {max(waits, default=0):.1f} s", flush=True)
    assert not (errors := [error for _, error, _ in ledger() if error]), errors[:10]
    for step in (candidate for candidate in AFTERWARDS if candidate.__name__ in chosen):
        run_step(step, release)
    read = sorted(map(int, release.command("consume ledger --until-end --format {value}").split()))
    assert read == sorted(number for number, _, _ in ledger()), f"{len(ledger())} acknowledged, {len(read)} read"
    print(f"{len(read)} records were acknowledged, and each was read once")


if __name__ == "__main__":
    run_job(trial, (*UNDER_LOAD, *AFTERWARDS))
