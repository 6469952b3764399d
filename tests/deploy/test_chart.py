"""Tests of the resources that the Helm chart in `deploy/helm/` renders. tests/kubernetes runs the chart."""

import datetime
import json
import re
import subprocess
from contextlib import nullcontext
from functools import partial

import pytest
import yaml

from quorumlog.admin import Admin
from quorumlog.local.kubernetes import changes, hooks
from quorumlog.local.kubernetes.agent import Agent
from quorumlog.local.kubernetes.api import Kubernetes
from quorumlog.local.kubernetes.credentials import issue_certificates, publish_ca
from quorumlog.local.kubernetes.pod import Pod, initialize
from quorumlog.local.kubernetes.release import ChartError
from quorumlog.local.kubernetes.settings import node_settings
from quorumlog.local.kubernetes.shared import SharedPaths
from quorumlog.node.config import load_config
from quorumlog.node.kafka.tls.certificates import check_existing_certificates
from quorumlog.testing import Cluster
from tests.deploy.api_server import ApiServer
from tests.deploy.chart import CHART, NODES, OPTIONS, arguments_in, pods_in, render
from tests.deploy.pages import ROOT
from tests.deploy.schema import problems
from tests.kubernetes.namespace import released_chart
from tools.release import package_chart

pytestmark = pytest.mark.needs("helm")

NODE_PORTS = {"enabled": True, "type": "NodePort", "host": "192.0.2.1"}
OTHERS = OPTIONS | {"tls": {"issuerRef": {"name": "ca"}}, "external": NODE_PORTS, "rackLabel": "", "clusterId": "007"}


def test_lint_and_the_schema_of_the_values():
    subprocess.run(["helm", "lint", "--strict", "--kube-version=1.30.0", CHART], check=True, timeout=60)
    described = json.loads((CHART / "values.schema.json").read_text())["properties"]
    assert set(described) == {"global", "enabled", *yaml.safe_load((CHART / "values.yaml").read_text())}


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize("values", [{}, OPTIONS, OTHERS, {"maintenance": True}])
def test_resources_are_valid_restricted_and_always_the_same(values):
    resources = render(**values)
    assert [(key, problem) for key, one in resources.items() for problem in problems(one)] == []
    assert resources == render(**values)
    pods = list(pods_in(resources))
    assert len(pods) >= 5
    for pod in pods:
        assert pod["securityContext"]["runAsNonRoot"] and pod["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}
        assert {key for volume in pod["volumes"] for key in volume} <= {"name", "secret", "emptyDir", "projected"}
        for context in (one["securityContext"] for one in pod["containers"] + pod.get("initContainers", [])):
            assert (context["allowPrivilegeEscalation"], context["capabilities"]) == (False, {"drop": ["ALL"]})


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("values", "reason"),
    [
        ({"replicas": 2}, "replicas"),
        ({"tls": {"days": None}}, "days"),
        ({"storage": {"size": "10GB"}}, "storage.size"),
        ({"resources": {"limit": {}}}, "limit"),
        ({"resources": {"limits": {"memory": "4000m"}}}, "limits.memory"),
        ({"replica": 5}, "replica"),
        ({"external": {"enabled": True, "type": "NodePort"}}, "external.host must name"),
        ({"external": {"enabled": True, "host": "kafka.example"}}, "its own load balancer"),
        ({"monitoring": {"alerts": True}}, "need monitoring.podMonitor"),
    ],
)
def test_wrong_values_are_refused(values, reason):
    with pytest.raises(ValueError, match=reason):
        render(**values)


@pytest.mark.extended
def test_the_largest_number_reaches_the_node(tmp_path):
    release, _ = arguments_in(render(settings={"retention_check_interval_ms": 2**63 - 1}))
    settings = node_settings(release, 1, SharedPaths(tmp_path), rack="", memory_bytes=1 << 32, has_ipv6=False)
    assert settings["retention_check_interval_ms"] == str(2**63 - 1)


@pytest.mark.extended
def test_scaling_restarts_no_pod():
    three, five = render(**OPTIONS), render(replicas=5, **OPTIONS)
    assert three[NODES]["spec"] | {"replicas": 5} == five[NODES]["spec"]
    assert all(one == five[key] for key, one in three.items() if key[0] == "Deployment")


@pytest.mark.extended
def test_long_and_odd_names_are_valid_and_stay_apart():
    keys = [key for name in ("a" * 53, "a" * 52 + "b", "1.0", "2.0") for key in render(name, **OPTIONS)]
    assert len(set(keys)) == len(keys)
    assert [
        name
        for kind, name in keys
        if not kind.startswith(("Cluster", "Validating")) and not re.fullmatch("[a-z][a-z0-9-]{0,51}", name)
    ] == []


def test_a_node_has_neither_a_token_nor_the_admins_password():
    resources = render(**OPTIONS)
    [pod] = pods_in(resources[NODES])
    assert not pod["automountServiceAccountToken"]
    assert {one["name"] for one in pod["containers"][0]["volumeMounts"]} == {"data", "shared", "tmp", "audit"}
    assert not re.search("quorumlog-(admin|ca)", json.dumps([pod, resources["Role", "quorumlog"]]))


@pytest.mark.sampled(every=2)
@pytest.mark.parametrize(
    ("external", "address"), [(OPTIONS["external"], "kafka-4.example:9094"), (NODE_PORTS, "192.0.2.1:31004")]
)
def test_the_values_become_a_node_with_fitting_certificates(external, address, tmp_path):
    resources = render(**OPTIONS | {"external": external, "replicas": 4})
    release, goal = arguments_in(resources)
    kubernetes, shared = Kubernetes(release, ApiServer(release.name).send), SharedPaths(tmp_path)
    hooks.prepare(kubernetes, release, goal, pytest.fail)
    initialize(kubernetes, release, Pod(4, "m", "", 1 << 30, tmp_path / "data"), shared, pytest.fail)
    lines = subprocess.check_output(["sh", "-c", f". {shared.environment}; env"], env={}, text=True, timeout=60).splitlines()
    config = load_config(environment=dict(line.split("=", 1) for line in lines))
    check_existing_certificates(config)
    [port] = resources["Service", "quorumlog-external-4"]["spec"]["ports"]
    assert str(config.listeners[1].advertised) == address and address.endswith(f":{port.get('nodePort', port['port'])}")
    assert (config.rack, config.request_bytes_total_max, config.segment_bytes) == ("zone of m", 1 << 27, 1 << 29)
    assert (config.super_users, config.remote_storage_url) == ("User:admin;User:o'$(HOME)", "s3://bucket/prefix")
    [endpoint] = resources["PodMonitor", "quorumlog"]["spec"]["podMetricsEndpoints"]
    login = [kubernetes.secret(one["name"])[one["key"]] for one in endpoint["basicAuth"].values()]
    assert (config.http_users_file, shared.http_users.read_text()) == (str(shared.http_users), ":".join(login) + "\n")


@pytest.mark.extended
@pytest.mark.parametrize("is_released", [False, True])
def test_each_program_has_the_permissions_that_it_needs(tmp_path, is_released):
    """The chart's Roles allow every API request of its hooks and agents.

    This also holds for the last released chart, which may be used with a newer image.
    """
    chart = released_chart(tmp_path) if is_released else CHART
    resources, server, shared = render(chart=chart, **OPTIONS), ApiServer("quorumlog"), SharedPaths(tmp_path)
    release, goal = arguments_in(resources)

    def account(*key):
        [pod] = pods_in(resources[key])
        return Kubernetes(release, partial(server.send_as, resources, pod["serviceAccountName"]))

    with Cluster(settings={"authorization": "acl", "super_users": "User:ANONYMOUS"}) as cluster:
        connect = partial(Admin, cluster.bootstrap_servers)
        before, after = account("Job", "quorumlog-prepare"), account("Job", "quorumlog-finish")
        hooks.prepare(before, release, goal, pytest.fail)
        server.install(3)
        initialize(account(*NODES), release, Pod(3, "m", "", 1 << 30, tmp_path / "data"), shared, connect)
        for hook in (before, after):  # what their login reads
            assert hook.password("admin") == shared.first_password.read_text() and hook.secret(release.node_secret(1))
        hooks.finish(after, release, goal, lambda _user: connect())
        later = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=goal.days)
        issue_certificates(account("CronJob", "quorumlog-renew"), release, goal, later)
        publish_ca(account("CronJob", "quorumlog-renew"), release, goal)
        agent = Agent(account(*NODES), release, 3, shared, connect)
        agent.refresh()
        agent.drain()
    assert not shared.first_password.exists()


@pytest.mark.extended
def test_cert_manager_gets_the_identity_of_a_node():
    certificate = render(**OTHERS)["Certificate", "quorumlog-node-2"]
    spec = certificate["spec"]
    assert (spec["commonName"], spec["subject"], spec["ipAddresses"]) == ("node-2", {"organizations": ["007"]}, ["192.0.2.1"])
    assert {"node-2", "quorumlog-2.quorumlog-nodes.shop.svc", "quorumlog.shop.svc"} <= set(spec["dnsNames"])
    assert {"client auth", "server auth"} <= set(spec["usages"])
    assert problems(certificate | {"spec": spec | {"dnsName": []}})


@pytest.mark.extended
@pytest.mark.needs("promtool")
def test_the_package_has_the_alerts_and_the_dashboard_for_its_own_job(tmp_path):
    package_chart(ROOT, "1.2.3", tmp_path)
    resources = render(chart=tmp_path / "quorumlog-1.2.3.tgz", **OPTIONS)
    rules = [rule for group in resources["PrometheusRule", "quorumlog"]["spec"]["groups"] for rule in group["rules"]]
    assert len(rules) == (ROOT / "deploy/monitoring/alerts.yml").read_text().count("- alert:")
    [dashboard] = resources["ConfigMap", "quorumlog-dashboard"]["data"].values()
    queries = [json.loads(text) for text in re.findall(r'"expr":("(?:\\.|[^"\\])*")', dashboard)]
    rules += [{"record": f"panel{index}", "expr": re.sub(r"\$__\w+", "5m", query)} for index, query in enumerate(queries)]
    assert queries and [rule["expr"] for rule in rules if 'job="shop/quorumlog"' not in rule["expr"]] == []
    (tmp_path / "rules.yml").write_text(yaml.safe_dump({"groups": [{"name": "all", "rules": rules}]}))
    subprocess.run(["promtool", "check", "rules", tmp_path / "rules.yml"], check=True, timeout=60)


def test_the_chart_has_its_own_copy_of_each_file():
    assert not [path for path in CHART.rglob("*") if path.is_symlink()]
    for name, source in (("alerts.yml", "alerts.yml"), ("dashboard.json", "grafana/dashboards/quorumlog.json")):
        original, copy = ROOT / "deploy/monitoring" / source, CHART / "files" / name
        assert copy.read_bytes() == original.read_bytes(), f"run: cp {original} {copy}"


@pytest.mark.extended
@pytest.mark.needs("promtool")
def test_alerts_notice_a_pod_that_never_ran_and_a_missing_release_beside_another(tmp_path):
    def expect(alert, minute, summary):
        annotations = {"summary": summary, "runbook_url": f"https://wiki.example/runbook#{alert.lower()}"}
        firing = {"exp_labels": {"job": "shop/quorumlog", "severity": "critical"}, "exp_annotations": annotations}
        return {"alertname": alert, "eval_time": f"{minute}m", "exp_alerts": [firing] if summary else []}

    resources = render(replicas=4, monitoring=OPTIONS["monitoring"] | {"runbookUrl": "https://wiki.example/runbook"})
    series = [
        {"series": f'{metric}{{job="{job}/quorumlog", instance="quorumlog-{node}"}}', "values": values}
        for job, values in (("shop", "1x10 stale"), ("other", "1x20"))
        for metric in ("up", "quorumlog_controller_active")
        for node in (1, 2, 3)
    ]
    checks = [
        expect("NodeMissing", 9, "Prometheus cannot find 1 of the nodes of shop/quorumlog"),
        expect("ClusterMissing", 9, None),
        expect("ClusterMissing", 20, "no node of shop/quorumlog reports metrics"),
    ]
    test = {"interval": "1m", "input_series": series, "alert_rule_test": checks}
    (tmp_path / "rules.yml").write_text(yaml.safe_dump(resources["PrometheusRule", "quorumlog"]["spec"]))
    (tmp_path / "test.yml").write_text(yaml.safe_dump({"rule_files": ["rules.yml"], "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", "test.yml"], cwd=tmp_path, check=True, timeout=60)


def test_a_key_is_readable_only_for_the_account_of_its_node():
    resources = render()
    pod = Kubernetes(arguments_in(resources)[0], partial(ApiServer().send_as, resources, "quorumlog"))
    assert pod.as_account("quorumlog-node-2").secret("quorumlog-node-2") is None
    for other in (pod, pod.as_account("quorumlog-node-1")):
        with pytest.raises(AssertionError, match="quorumlog-node-2"):
            other.secret("quorumlog-node-2")


@pytest.mark.extended
def test_the_policy_for_keys_is_left_out_only_on_request():
    with pytest.raises(ValueError, match="keyPolicy needs Kubernetes"):
        render(version="1.29.3-eks")
    assert all(
        "namespace" in one["metadata"] for one in render(version="1.28.0", rackLabel="", tls={"keyPolicy": False}).values()
    )


@pytest.mark.extended
def test_a_key_without_a_value_is_the_same_as_its_empty_default():
    def blank(values):
        return {name: blank(one) if one and isinstance(one, dict) else one or None for name, one in values.items()}

    values = yaml.safe_load((CHART / "values.yaml").read_text())
    assert render(**blank(values)) == render()
    values["console"]["enabled"] = values["external"]["enabled"] = values["monitoring"]["podMonitor"] = True
    values["external"]["host"] = "kafka-{id}"
    assert render(**blank(values)) == render(**values)


@pytest.mark.extended
def test_all_pods_get_the_values_for_pods():
    resources = render(**OPTIONS, podLabels={"team": "a"}, podAnnotations={"mesh": "off"}, imagePullSecrets=[{"name": "pull"}])
    parts = ('"team": "a"', '"mesh": "off"', '"name": "pull"', '"operator": "Exists"')
    assert {json.dumps([*resources.values()]).count(part) for part in parts} == {len([*pods_in(resources)])}


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    "change", [{"clusterId": "b"}, {"storage": {"size": "1Ti"}}, {"storage": {"className": "b"}}, {"tls": OTHERS["tls"]}]
)
def test_a_change_that_cannot_work_is_refused_before_any_other(change):
    server, (release, goal) = ApiServer(), arguments_in(render(**change))
    server.replicas, server.annotations = 5, render()[NODES]["metadata"]["annotations"]
    with pytest.raises(ChartError, match=f"cannot change {min(change)}"):
        hooks.prepare(Kubernetes(release, server.send), release, goal, pytest.fail)
    assert not server.secrets


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("state", "values", "reason"),
    [
        ({"ready": 3}, {"image": "new"}, "only 3 of 4 are ready"),
        ({"ready": 3}, {"image": "new", "forceRestart": True}, None),
        ({"ready": 3}, {"replicas": 5}, None),
        ({"ready": 3, "update_revision": 2}, {"image": "new"}, None),
        ({"ready": 0}, {"image": "new"}, None),
        ({"replicas": None, "claims": 4}, {"replicas": 3}, "replicas=4"),
        ({"replicas": None, "claims": 4}, {"clusterId": "new"}, "clusterId=quorumlog"),
        ({"replicas": None}, {"replicas": 3}, None),
    ],
)
def test_a_restart_needs_all_nodes_and_a_reinstallation_keeps_them(state, values, reason):
    server, resources = ApiServer("quorumlog"), render(replicas=4)
    release, goal = arguments_in(resources)
    kubernetes = Kubernetes(release, server.send)
    changes.create_record(kubernetes, release)
    changes.record(kubernetes, release, goal)
    vars(server).update({"replicas": 4, "annotations": resources[NODES]["metadata"]["annotations"]} | state)
    with pytest.raises(ChartError, match=reason) if reason else nullcontext():
        changes.check(kubernetes, *arguments_in(render(**{"replicas": 4} | values)))


@pytest.mark.extended
def test_finish_keeps_its_permissions_after_a_timeout_of_helm():
    assert [kind for (kind, name), one in render().items() if name == "quorumlog-finish" and "helm.sh/hook" in str(one)] == [
        "Job"
    ]


@pytest.mark.extended
def test_the_secrets_of_cert_manager_have_our_label_and_prepare_cannot_read_its_ca():
    resources = render(**OTHERS)
    assert resources["Certificate", "quorumlog-node-2"]["spec"]["secretTemplate"]["labels"]["quorumlog/cluster"] == "quorumlog"
    assert not re.search("quorumlog-(ca|node-2)'", str(resources["Role", "quorumlog-prepare"]))
