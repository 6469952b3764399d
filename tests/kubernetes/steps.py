"""Test steps that operate a Helm release as docs/operations/helm.md describes. Each begins and ends with three nodes."""

import json
import os
import time

import pytest

from quorumlog.wire.levels import SUPPORTED
from tests.kubernetes.namespace import CHART, CommandFailed, InstalledRelease, run, wait_for

OTHER_KEY = "from quorumlog.local.kubernetes import steps; steps._kubernetes().as_account('quorumlog-node-1')"


def install(release: InstalledRelease) -> None:
    """Install the release, run the commands in the chart's notes, and check that a node can read only its own key."""
    notes = release.apply().partition("NOTES:")[2]
    release.settle()
    outputs = [run("bash", "-eo", "pipefail", "-c", line) for line in notes.splitlines() if line.startswith("    ")]
    assert "hello" in outputs[2] and "BEGIN CERTIFICATE" in outputs[3], outputs
    assert [node["rack"] for node in release.json("nodes list")] == [pod["spec"]["nodeName"] for pod in release.pods()]
    search = "exec quorumlog-2 -- grep -rl /run /tmp -e"
    wait_for("no password", lambda: "first-password" not in release.kubectl("exec quorumlog-2 -- ls /run/quorumlog"))
    assert [path.rpartition("/")[2] for path in release.kubectl(search, "PRIVATE KEY").split()] == ["node-2.key"]
    with pytest.raises(CommandFailed, match="only the key of its own node"):
        release.kubectl("exec quorumlog-2 -c agent -- python -c", OTHER_KEY)


def upgrade(release: InstalledRelease) -> None:
    """Upgrade to the new image, roll back, upgrade again, and check that the feature level rises only on request."""
    level = release.level()
    release.apply(image=os.environ["QUORUMLOG_IMAGE"])
    release.helm("rollback", "--timeout=10m")
    assert {pod["spec"]["containers"][0]["image"] for pod in release.pods()} == {os.environ["QUORUMLOG_OLD_IMAGE"]}
    release.apply()
    assert "healthy: 3 nodes" in release.helm("test", "--logs")
    assert release.level() == level
    release.command("features upgrade --yes")
    assert release.level() == SUPPORTED.most


def roll_back_a_mistake(release: InstalledRelease) -> None:
    """Apply an invalid setting, roll it back, and check that the failed upgrade has replaced only one pod."""
    before = [pod["metadata"]["uid"] for pod in release.pods()[:2]]
    mistake = "--set=env[0].name=QUORUMLOG_LOG_LEVEL,env[0].value=loud"
    [deployed] = json.loads(release.helm("history", "--max=1", "--output=json"))
    release.time_out(mistake)
    wait_for("the node's refusal", lambda: "log_level is 'loud'" in release.kubectl("logs quorumlog-3"))
    release.helm("rollback", str(deployed["revision"]), "--timeout=10m")
    assert [pod["metadata"]["uid"] for pod in release.pods()[:2]] == before


def scale(release: InstalledRelease) -> None:
    """Scale up to five voters, replace one volume, and scale back to three after a refused and a timed-out attempt."""
    before = release.containers()
    _grow(release)
    for node in (4, 5):
        release.command(f"quorum add {node} --yes")
    _lose_volume(release, 4)
    release.command("topics create wide --replication-factor 4")
    with pytest.raises(CommandFailed, match="pre-upgrade"):
        release.apply(replicas=3)
    assert "wide-0 has 4 replicas" in release.kubectl("logs job/quorumlog-prepare")
    assert len(release.pods()) == len(release.voters()) == 5
    release.command("topics delete wide --yes")
    with pytest.raises(CommandFailed, match="pre-upgrade"):
        release.apply(timeout_s=4)
    release.apply()
    assert release.voters() == [1, 2, 3]
    assert release.containers() == before


def scale_again(release: InstalledRelease) -> None:
    """Scale up to five nodes on the volumes of removed nodes, and scale back down with `helm rollback`."""
    _grow(release)
    release.helm("rollback", "--timeout=10m")
    release.values["replicas"] = 3


def _grow(release: InstalledRelease) -> None:
    release.apply(replicas=5)
    release.settle()
    wait_for("replicas on the new nodes", lambda: all(node["in_sync"] for node in release.json("nodes list")))


def fill_machines(release: InstalledRelease) -> None:
    """Add a second node to each pod, replace a pod with both its nodes, and remove the second nodes again."""
    release.apply(nodesPerPod=2)
    release.settle()
    wait_for("replicas on the new nodes", lambda: all(node["replicas"] for node in release.json("nodes list")))
    wait_for("the end of the moves", lambda: not release.json("cluster health")["moving"])
    assert not [warning for warning in release.json("cluster health")["warnings"] if "the loss of" in warning]
    hosts = {node["id"]: node["host"] for node in release.json("nodes list")}
    assert hosts == {node: f"quorumlog-{pod}" for pod in (1, 2, 3) for node in (pod, 100 * pod + 2)}
    with pytest.raises(CommandFailed, match="only the key of its own node"):
        release.kubectl("exec quorumlog-2 -c agent -- python -c", OTHER_KEY.replace("node-1", "node-102"))
    release.kubectl("delete pod quorumlog-2 --wait=false")
    assert "host quorumlog-2 stops\n" in (log := release.kubectl("logs --follow quorumlog-2 -c agent"))
    assert "cannot be drained" not in log, log
    release.settle()
    release.apply(nodesPerPod=1)


def evict_beside_a_stray_pod(release: InstalledRelease) -> None:
    """Add a stray pod with `kubectl scale`, and check that one node can still be evicted, but not two.

    The stray pod must log why it does not start.
    """

    def evict(pod: str) -> str:
        eviction = f'{{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {{"name": "{pod}"}}}}'
        return release.kubectl(
            f"create -f - --raw /api/v1/namespaces/{release.namespace.name}/pods/{pod}/eviction", text=eviction
        )

    release.kubectl("scale statefulset/quorumlog --replicas 4")
    wait_for("the reason", lambda: "change the value `replicas`" in release.kubectl("logs quorumlog-4 -c initialize"))
    old = release.pods()[0]["metadata"]["uid"]
    drain = f"drain {release.pods()[0]['spec']['nodeName']} --ignore-daemonsets --delete-emptydir-data --dry-run=client"
    assert "quorumlog-1" in release.kubectl(drain, "--pod-selector=quorumlog/cluster=quorumlog")
    evict("quorumlog-1")
    with pytest.raises(CommandFailed, match="disruption budget"):
        evict("quorumlog-2")
    release.kubectl("scale statefulset/quorumlog --replicas 3")
    wait_for("a new pod", lambda: release.pods()[0]["metadata"]["uid"] != old)


def delete_pod(release: InstalledRelease) -> None:
    """Delete the pod of a queue's leader, and check that the node stays until the running job is acknowledged."""
    release.command("queues create jobs --partitions 1")
    release.command("produce jobs", text="long\n")
    pod = f"pod quorumlog-{release.json('topics describe jobs')['partitions'][0]['leader']}"
    old = release.namespace.get(pod)["metadata"]["uid"]
    with release.running("work", "jobs") as output:
        wait_for("the job", output)
        release.kubectl(f"delete {pod} --wait=false")
        time.sleep(20)  # the job: longer than a node waits by itself
        assert release.namespace.get(pod)["metadata"]["uid"] == old
    assert output() == ["long", [None]], output()
    wait_for("a new pod", lambda: release.namespace.get(pod)["metadata"]["uid"] != old)


def delete_volume(release: InstalledRelease) -> None:
    _lose_volume(release, 2)


def _lose_volume(release: InstalledRelease, node: int) -> None:
    before = release.json("quorum describe")[node - 1]["storage_id"]
    release.kubectl(f"delete pvc/data-quorumlog-{node} pod/quorumlog-{node}")
    release.settle()
    assert node in release.voters()
    assert release.json("quorum describe")[node - 1]["storage_id"] != before


def change_volume_size(release: InstalledRelease) -> None:
    """Change the size of future volumes, and check that no node restarts. Existing local volumes cannot grow."""
    before = release.containers()
    release.kubectl("delete statefulset quorumlog --cascade=orphan")
    release.apply(storage=release.values["storage"] | {"size": "1000Mi"})
    assert release.containers() == before


def renew_certificates(release: InstalledRelease) -> None:
    addresses = {f"node-{node}": f"quorumlog-{node}.quorumlog-nodes:9092" for node in (1, 2, 3)}
    addresses |= {server: f"{release.pods(server)[0]['status']['podIP']}:8443" for server in ("console", "gateway")}
    before, old = release.containers(), release.call("certificates", *addresses.values())
    names = release.kubectl("get secrets -o name -l quorumlog/cluster=quorumlog,app.kubernetes.io/component=certificate")
    release.kubectl(f"patch {names} -p", '{"data": {"digest": null}}')
    release.kubectl("create job renew-now --from cronjob/quorumlog-renew")
    release.kubectl("wait job/renew-now --for condition=complete --timeout 3m")
    new = [release.secret(ending, "tls.crt") for ending in addresses]
    assert not set(old) & set(new)
    wait_for("the new certificates", lambda: release.call("certificates", *addresses.values()) == new)
    assert release.containers() == before


def use_options(release: InstalledRelease) -> None:
    login = f"admin:{release.secret('admin', 'password')}"
    assert release.call("get", "https://quorumlog-1.quorumlog-nodes:9292/subjects", login) == "[]"
    assert "ledger" in release.call("get", "https://localhost:8443/topics", login, pod="gateway")
    assert "<html" in release.call("get", "https://localhost:8443/", login, pod="console")
    outside = release.json("nodes list -b quorumlog-1.quorumlog-nodes:9094")
    assert [(node["address"], node["state"]) for node in outside] == [
        (f"quorumlog-{n}.quorumlog-nodes:9094", "up") for n in (1, 2, 3)
    ]


def stop_all(release: InstalledRelease) -> None:
    release.kubectl("delete pods quorumlog-1 quorumlog-2 quorumlog-3")


def reinstall(release: InstalledRelease) -> None:
    before = release.secret("ca", "tls.crt")
    release.helm("uninstall")
    wait_for("the end of the pods, without a drain", lambda: not release.pods())
    release.apply()
    assert release.secret("ca", "tls.crt") == before


def apply_a_second_release(release: InstalledRelease) -> None:
    """Deploy a second release with the longest allowed name from `helm template`, and check its metrics login.

    Then delete all its volumes, and check that the nodes refuse to start as an empty cluster.
    """
    other = InstalledRelease(release.namespace, "quorumlog".ljust(40, "x"), image=os.environ["QUORUMLOG_IMAGE"], rackLabel="")
    rendered = other.helm("template", str(CHART), "--values=-", "--skip-tests", "--set=monitoring.podMonitor=true")
    manifests = "\n---\n".join(one for one in rendered.split("\n---\n") if "kind: PodMonitor" not in one)  # it needs a CRD
    other.kubectl("apply -f -", text=manifests)
    other.kubectl(f"wait job/{other.name}-finish --for condition=complete --timeout 10m")
    other.settle()
    assert "ledger" not in other.command("topics list")
    metrics = f"https://{other.name}-1.{other.name}-nodes:9292/metrics"
    assert "quorumlog_metadata_index" in other.call("get", metrics, f"metrics:{other.secret('metrics', 'password')}")
    with pytest.raises(CommandFailed, match="Error 401"):
        other.call("get", metrics, "metrics:wrong")
    other.kubectl(f"patch secret {other.name}-metrics -p", '{"stringData": {"password": "rotated"}}')
    wait_for("the new password", lambda: other.call("get", metrics, "metrics:rotated"))
    other.kubectl(f"scale statefulset/{other.name} --replicas 0")
    other.kubectl(f"delete pvc -l quorumlog/cluster={other.name}")
    other.kubectl(f"scale statefulset/{other.name} --replicas 3")
    logs = [f"logs {other.name}-{node} -c initialize" for node in (1, 2, 3)]
    wait_for("the refusal", lambda: all("the volume is empty" in other.kubectl(one) for one in logs))
    other.kubectl("delete -f -", text=manifests)


UNDER_LOAD = (
    upgrade,
    roll_back_a_mistake,
    use_options,
    change_volume_size,
    scale,
    scale_again,
    fill_machines,
    evict_beside_a_stray_pod,
    delete_pod,
    delete_volume,
    renew_certificates,
    stop_all,
)
AFTERWARDS = (reinstall, apply_a_second_release)
