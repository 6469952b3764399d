"""Follows the runbook's part "On Kubernetes" word for word: `python -m tests.kubernetes.runbook [STEP...]`."""

import json
import os
import re
from collections.abc import Collection

import pytest

from tests.kubernetes.job import run_job, run_step
from tests.kubernetes.namespace import CHART, CommandFailed, InstalledRelease, Namespace, released_chart, run, wait_for
from tests.runbook.pages import read_procedures

ORDERS = [str(number) for number in range(200)]
BUCKET = {
    "volumes": [{"name": "bucket", "persistentVolumeClaim": {"claimName": "bucket"}}],
    "volumeMounts": [{"name": "bucket", "mountPath": "/bucket"}],
    "tieredStorage": {"url": "/bucket/prod"},
}


def follow(release: InstalledRelease, heading: str) -> None:
    """Run each command of a section, with this trial's namespace, values, bucket and storage ids."""
    values = release.namespace.directory / "values.yaml"
    values.write_text(json.dumps(release.values))
    placeholders = {"deploy/helm/quorumlog": str(CHART), "values.yaml": str(values), "s3://logs": "/bucket"}
    for command in read_procedures()[heading]:
        line = re.sub(r"^(kubectl|helm) ", rf"\1 -n {release.namespace.name} ", command)
        for placeholder, value in placeholders.items():
            line = line.replace(placeholder, value)
        print(f"$ {line}", flush=True)
        output = run("bash", "-eo", "pipefail", "-c", line)
        print(output.partition("NOTES:")[0], flush=True)
        if formatted := re.search(r"for node (\d+) .* storage id (\S+)", output):
            placeholders[f"STORAGE-ID-{formatted[1]}"] = formatted[2]


def change(release: InstalledRelease, *options: str) -> None:
    release.helm("upgrade", str(CHART), "--reset-then-reuse-values", "--timeout=10m", *options)


def upgrade_the_released_chart(release: InstalledRelease) -> None:
    """Install the last released chart, add data, and upgrade with --reuse-values, which omits the new defaults."""
    old, new = (f"--set=image={os.environ[name]},tools.image=" for name in ("QUORUMLOG_OLD_IMAGE", "QUORUMLOG_IMAGE"))
    release.helm("install", str(released_chart(release.namespace.directory)), "--values=-", old, "--timeout=10m")
    release.settle()
    release.command("topics create orders --partitions 3 --set remote.storage.enable=true")
    release.command("produce orders", text="\n".join(ORDERS) + "\n")
    release.command("users create shop", text="the-password-of-shop\n")
    before = release.secret("ca", "tls.crt"), release.secret("admin", "password")
    release.helm("upgrade", str(CHART), "--reuse-values", new, "--set=forceRestart=true", "--timeout=10m")
    assert (release.secret("ca", "tls.crt"), release.secret("admin", "password")) == before


def time_out(release: InstalledRelease) -> None:
    """Let Helm time out during a scale-up, and check that the next change does not silently undo the scale-up.

    Also check that the earlier forceRestart no longer applies.
    """
    claims = release.namespace.get("pvc")["items"]
    release.kubectl(f"create quota volumes --hard=persistentvolumeclaims={len(claims)}")
    release.time_out("--set=replicas=4")
    with pytest.raises(CommandFailed, match="would undo replicas=4"):
        change(release, "--set=tls.days=91")
    with pytest.raises(CommandFailed, match="pre-upgrade"):
        change(release, "--set=replicas=4,settings.num_partitions=7")
    assert "'true' is spent" in release.kubectl("logs job/quorumlog-prepare")
    with pytest.raises(CommandFailed, match="would undo replicas=4") as refusal:
        change(release)
    assert release.namespace.get("statefulset quorumlog")["spec"]["replicas"] == 4
    change(release, "--set", re.search(r"undoUnfinished=\d+", str(refusal.value))[0])
    release.kubectl("delete quota volumes")


def rotate_passwords(release: InstalledRelease) -> None:
    """Change the admin's and the agent's passwords as documented, and check that no node restarts."""
    before = release.containers()
    release.command("users create admin --replace --yes", text="the-next-password\n")
    for user in ("admin", "agent"):
        release.kubectl(f"patch secret quorumlog-{user} -p", '{"stringData": {"password": "the-next-password"}}')
    change(release)
    login = "from quorumlog.local.kubernetes import steps; steps._connect_agent().quorum.voters(); print('accepted')"
    wait_for("the agent's login", lambda: release.kubectl("exec quorumlog-1 -c agent -- python -c", login))
    assert release.containers() == before


def lose_the_password(release: InstalledRelease) -> None:
    release.kubectl("delete secret quorumlog-admin")
    [deployed] = json.loads(release.helm("history", "--max=1", "--output=json"))
    with pytest.raises(CommandFailed, match="quorumlog-prepare"):
        release.helm("rollback", str(deployed["revision"]), "--timeout=10m")
    follow(release, "Helm is blocked")
    follow(release, "Lost password")


def lose_the_secrets(release: InstalledRelease) -> None:
    release.kubectl("delete secrets -l quorumlog/cluster=quorumlog")
    follow(release, "Lost Secrets")


def lose_the_quorum(release: InstalledRelease) -> None:
    _lose_volumes(release, 1, 3)
    wait_for("the refusal", lambda: "the volume is empty" in release.kubectl("logs quorumlog-1 -c initialize"))
    follow(release, "Lost quorum")


def lose_all_volumes(release: InstalledRelease) -> None:
    release.command("cluster flush")
    _lose_volumes(release, 1, 2, 3)
    follow(release, "Restore from the bucket")


def _lose_volumes(release: InstalledRelease, *nodes: int) -> None:
    release.kubectl("delete --grace-period=1", *(f"{kind}quorumlog-{node}" for kind in ("pvc/data-", "pod/") for node in nodes))


def check_data_and_access(release: InstalledRelease) -> None:
    assert sorted(release.command("consume orders --until-end --format {value}").split()) == sorted(ORDERS)
    assert "shop" in release.command("users list")
    assert release.namespace.get("configmap quorumlog-ca-cert")["data"] == {"ca.crt": release.secret("ca", "tls.crt")}
    assert not re.search("quorumlog-(reset|founding)", release.kubectl("get secrets"))
    for node in (1, 2, 3):
        assert "ANONYMOUS" not in release.kubectl(f"exec quorumlog-{node} -- cat /run/quorumlog/environment")


STEPS = (time_out, lose_the_secrets, lose_the_quorum, rotate_passwords, lose_the_password, lose_all_volumes)


def trial(namespace: Namespace, chosen: Collection[str]) -> None:
    """Run the chosen runbook steps, and check the data and users after each step.

    The bucket is a volume, so all pods run on one machine.
    """
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec["storageClassName"] = namespace.values["storage"].get("className")
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "bucket"}, "spec": spec}
    namespace.kubectl("create -f -", text=json.dumps(claim))
    machine = next(node for node in namespace.get("nodes")["items"] if not node["spec"].get("taints"))
    selector = {"kubernetes.io/hostname": machine["metadata"]["labels"]["kubernetes.io/hostname"]}
    release = InstalledRelease(namespace, "quorumlog", image=os.environ["QUORUMLOG_IMAGE"], nodeSelector=selector, **BUCKET)
    for step in (upgrade_the_released_chart, *(step for step in STEPS if step.__name__ in chosen)):
        run_step(step, release)
        check_data_and_access(release)
    print("all records and users have survived each mishap")


if __name__ == "__main__":
    run_job(trial, STEPS)
