"""Tests of upgrading the Helm chart over an unfinished release, and over the last released chart."""

import json
import shutil
from contextlib import nullcontext
from functools import cache, partial

import pytest

from quorumlog.local.kubernetes import changes, hooks
from quorumlog.local.kubernetes.api import Kubernetes
from tests.deploy.api_server import ApiServer
from tests.deploy.chart import CHART, NODES, OPTIONS, arguments_in, render
from tests.kubernetes.namespace import released_chart

pytestmark = pytest.mark.needs("helm")


@cache
def completed():
    return render()["ConfigMap", "quorumlog-completed"]


def upgrade(directory, existing, values, reason):
    """Render the chart as if `existing` were installed, and expect a refusal to undo `reason`, if one is given.

    A copy of the chart gets these objects in place of the results of Helm's `lookup`.
    """
    chart = shutil.copytree(CHART, directory / "copy")
    (chart / "existing.json").write_text(json.dumps(existing))
    check = '{{ include "quorumlog.checkUnfinished" (prepend (.Files.Get "existing.json" | fromJsonArray) .) }}'
    (chart / "templates" / "check.yaml").write_text(check)
    with pytest.raises(ValueError, match=f"would undo {reason}, which") if reason else nullcontext():
        render(chart=chart, **values)


@pytest.mark.sampled(every=5)
@pytest.mark.parametrize(
    ("running", "wanted", "reason"),
    [
        ({}, {"image": "new"}, None),
        ({"replicas": 4}, {}, "replicas=4"),
        ({"replicas": 4}, {"replicas": 4, "tls": {"days": 91}}, None),
        ({"replicas": 4}, {"undoUnfinished": 1}, None),
        ({"replicas": 4}, {"undoUnfinished": 7, "tls": {"days": 91}}, "replicas=4"),
        ({"image": "new"}, {"replicas": 4}, 'image="new"'),
        ({"image": "typo"}, {"image": "new"}, None),
        ({"image": "typo"}, {}, None),
        ({"image": "new"}, {"resetAdmin": 17}, 'image="new"'),
        ({"settings": {"auto_create_topics": False}}, {"replicas": 4}, "settings.auto_create_topics"),
    ],
    ids=str,
)
def test_an_unfinished_change_is_not_undone_by_accident(tmp_path, running, wanted, reason):
    upgrade(tmp_path, [render(**running)[NODES], completed(), {}], wanted, reason)


@pytest.mark.extended
def test_an_upgrade_without_changes_keeps_an_image_that_all_pods_have(tmp_path):
    nodes = render(image="new")[NODES] | {"status": {"updatedReplicas": 3}}
    upgrade(tmp_path, [nodes, completed(), {}], {}, 'image="new"')


@pytest.mark.extended
def test_a_rollback_without_hooks_is_completed_before_the_next_change(tmp_path):
    existing = [render(image="old")[NODES], {"data": completed()["data"] | {"revision": "2"}}, {}]
    upgrade(tmp_path / "same", existing, {"image": "old"}, None)
    with pytest.raises(ValueError, match="First run `helm rollback quorumlog 1`"):
        upgrade(tmp_path / "next", existing, {"image": "next"}, None)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("values", "cpu"),
    [
        ({}, "250m"),
        ({"tools": {"resources": {"limits": {"cpu": "100m"}}}}, "20m"),
        ({"admin": {"resources": {"requests": {"cpu": 2}}}}, 2),
    ],
)
def test_the_admin_gets_cpu_for_a_load_within_an_earlier_limit(values, cpu):
    [container] = render(**values)["Deployment", "quorumlog-admin"]["spec"]["template"]["spec"]["containers"]
    assert container["resources"]["requests"]["cpu"] == cpu


@pytest.mark.extended
@pytest.mark.parametrize(("job", "reason"), [({}, None), ({"kind": "Job"}, 'replicas=4, image="new"')])
def test_without_former_values_a_remaining_job_protects_the_nodes_and_the_image(tmp_path, job, reason):
    nodes = render(replicas=4, image="new")[NODES] | {"status": {"readyReplicas": 4}}
    del nodes["metadata"]["annotations"]["quorumlog/values"]
    upgrade(tmp_path, [nodes, {}, job], {}, reason)


def test_a_release_of_the_last_chart_keeps_its_resources_and_secrets(tmp_path):
    released = released_chart(tmp_path)
    reusing = shutil.copytree(CHART, tmp_path / "copy")
    shutil.copy(released / "values.yaml", reusing)  # as --reuse-values does
    old, new = render(chart=released, **OPTIONS), render(chart=reusing, **OPTIONS)
    assert new == render(**OPTIONS) and old.keys() <= new.keys()
    assert old[NODES]["spec"] | {"template": None} == new[NODES]["spec"] | {"template": None}
    server = ApiServer("quorumlog")

    def prepare(resources):
        release, goal = arguments_in(resources)
        kubernetes = Kubernetes(release, partial(server.send_as, resources, "quorumlog-prepare"))
        hooks.prepare(kubernetes, release, goal, pytest.fail)
        return kubernetes, release, goal

    changes.record(*prepare(old))
    server.install(3)
    server.annotations = old[NODES]["metadata"]["annotations"]
    before = dict(server.secrets)
    prepare(new)
    assert server.secrets == before and list(server.config_maps) == ["quorumlog-ca-cert"]
