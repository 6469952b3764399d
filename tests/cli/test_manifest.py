"""Tests of `quorumlog apply`, `diff` and `export` on clusters in memory."""

import json
import textwrap

import pytest
import yaml
from jsonschema import Draft7Validator

from quorumlog.admin import Admin
from quorumlog.admin.configs import Resource
from quorumlog.admin.manifest import applying
from quorumlog.admin.manifest.model import Claims
from quorumlog.admin.manifest.planning import target_of
from quorumlog.admin.manifest.visibility import hidden_subjects
from quorumlog.admin.schemas.registry import Refusal
from quorumlog.admin.schemas.subjects import register_version, request_body
from quorumlog.testing import Cluster
from tests.admin.manifest.shop import MONEY, ORDER, SHOP, produce_one, write, write_shop

pytestmark = pytest.mark.slow

DAY_MS = 86_400_000


class Scene:
    """A cluster, and the commands for a manifest with a given text."""

    def __init__(self, cluster, admin, run, folder):
        self.cluster = cluster
        self.admin = admin
        self.run = run
        self.folder = folder

    def command(self, *words, status=0, text=None):
        result = self.run(*words, "-b", self.cluster.bootstrap_servers, text=text)
        assert result.exit_code == status and not isinstance(result.exception, Exception), (result.output, result.exception)
        return result

    def apply(self, manifest, *options, status=0, text=None):
        return self.command("apply", write_shop(self.folder, manifest), *options, status=status, text=text).output

    def differences(self, manifest, status):
        result = json.loads(self.command("diff", write_shop(self.folder, manifest), "--output", "json", status=status).stdout)
        assert result["is_equal"] == (status == 0)
        return result["changes"]

    def own_settings(self, topic):
        settings = self.admin.configs.describe(Resource.topic(topic))
        return {name: setting.value for name, setting in settings.items() if setting.source == "topic"}


@pytest.fixture
def scene(request, run, tmp_path):
    with Cluster(**getattr(request, "param", {"nodes": 1})) as cluster, Admin(cluster.bootstrap_servers) as admin:
        yield Scene(cluster, admin, run, tmp_path)


def on(nodes=1, **settings):
    return pytest.mark.parametrize("scene", [{"nodes": nodes, "settings": settings}], indirect=True, ids=["own cluster"])


@on(3)
def test_a_file_is_previewed_applied_and_then_equal(scene):
    assert {change["kind"] for change in scene.differences(SHOP, 3)} == {"topic", "queue", "acl", "quota", "schema"}
    assert "would make 11 changes" in scene.apply(SHOP, "--dry-run")
    assert scene.cluster.topics() == [] and scene.admin.quotas.describe() == []
    assert "made 11 changes" in scene.apply(SHOP)
    assert scene.own_settings("shop.orders") == {"retention.ms": str(30 * DAY_MS), "min.insync.replicas": "2"}
    assert scene.admin.queues.describe("shop.images").attempts == 5
    assert scene.differences(SHOP, 0) == []
    assert "made 0 changes" in scene.apply(SHOP)


def test_diff_has_another_status_for_an_error(scene):
    assert "line 1" in scene.command("diff", write(scene.folder, "topics: 1"), status=1).stderr
    assert "cannot read" in scene.command("diff", scene.folder / "missing.yaml", status=1).stderr


def test_nothing_is_changed_if_anything_is_refused(scene):
    scene.cluster.create_topic("wide", partitions=3)
    manifest = """\
        topics:
          fine:
          wide: {partitions: 2, replication_factor: 2}
          many: {replication_factor: 5}
        queues:
          jobs: {job_timeout: 1s}
        quotas: [{user: ann, request_percentage: 5}]
    """
    output = scene.apply(manifest, "--yes", status=1)
    for part in ("line 3", "Write `partitions: 3`", "topics reassign wide", "line 4: cannot create topic many", "line 6"):
        assert part in output
    assert scene.cluster.topics() == ["wide"] and scene.admin.quotas.describe() == []


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("before", "after", "risk"),
    [
        ("{}", "{retention.ms: 1d}", "older than 24 h"),
        ("{retention.ms: -1}", "{retention.ms: 999d}", "older than 999 d"),
        ("{retention.ms: 30d}", "{retention.ms: 7d}", "older than 7 d"),
        ("{}", "{retention.bytes: 1GiB}", "larger than 1.0 GiB"),
        ("{}", "{cleanup.policy: compact}", "all but the last record"),
        ("{cleanup.policy: compact, retention.ms: 7d}", "{retention.ms: 7d}", "older than 7 d"),
        ("{cleanup.policy: compact}", "{cleanup.policy: compact, delete.retention.ms: 1h}", "tombstones sooner"),
        ("{cleanup.policy: compact, min.compaction.lag.ms: 1d}", "{cleanup.policy: compact}", "records of a key sooner"),
    ],
)
def test_a_change_that_discards_records_needs_a_confirmation(scene, before, after, risk):
    scene.apply(f"topics: {{t: {{settings: {before}}}}}")
    settings = scene.own_settings("t")
    manifest = f"topics: {{new: , t: {{settings: {after}}}}}"
    output = scene.apply(manifest, status=1)
    assert risk in output and "--yes" in output
    assert scene.own_settings("t") == settings and scene.cluster.topics() == ["t"]
    scene.apply(manifest, "--yes")
    assert scene.own_settings("t") != settings and scene.differences(manifest, 0) == []


def test_a_terminal_is_asked_only_for_a_risk(scene, monkeypatch):
    monkeypatch.setattr("quorumlog.cli.options._has_terminal", lambda: True)
    scene.apply("topics: {t: {settings: {retention.ms: 1d}}}")
    scene.apply("topics: {t: }")
    assert scene.own_settings("t") == {}
    scene.apply("topics: {t: {settings: {retention.ms: 1h}}}", text="n\n", status=1)
    assert scene.own_settings("t") == {}
    scene.apply("topics: {t: {settings: {retention.ms: 1h}}}", text="y\n")
    assert scene.own_settings("t") == {"retention.ms": "3600000"}


def test_more_partitions_need_a_confirmation_if_the_topic_has_records(scene):
    scene.apply("topics: {t: }")
    scene.apply("topics: {t: {partitions: 2}}")
    produce_one(scene.cluster, "t")
    assert "quorumlog topics grow t 4 --keep-order" in scene.apply("topics: {t: {partitions: 4}}", status=1)
    scene.apply("topics: {t: {partitions: 4}}", "--yes")
    assert len(scene.admin.topics.describe("t").partitions) == 4


def test_more_partitions_are_refused_for_a_compacted_topic_with_records(scene):
    scene.apply("topics: {t: }")
    produce_one(scene.cluster, "t")
    scene.apply("topics: {t: {settings: {cleanup.policy: compact}}}", "--yes")
    grown = "topics: {t: {partitions: 2, settings: {cleanup.policy: compact}}}"
    assert "topics grow t 2 --allow-loss" in scene.apply(grown, "--yes", status=1)
    assert len(scene.admin.topics.describe("t").partitions) == 1


def test_a_return_to_an_earlier_schema_is_a_difference_and_is_refused(scene):
    first, second = (json.dumps({"schemas": {"counts": {"text": json.dumps({"type": kind})}}}) for kind in ("int", "long"))
    scene.apply(first)
    scene.apply(second)
    (change,) = scene.differences(first, 3)
    assert "the file has its version 1" in change["refusal"]
    assert "schema delete counts --version 2" in scene.apply(first, "--yes", status=1)
    scene.command("schema", "delete", "counts", "--version", 2)
    assert scene.differences(first, 0) == []


def test_the_state_of_other_commands_stays(scene):
    scene.cluster.create_topic("t", configs={"leader.replication.throttled.replicas": "*", "segment.ms": 60_000})
    scene.apply("topics: {t: }")
    assert scene.own_settings("t") == {"leader.replication.throttled.replicas": "*"}


@pytest.mark.extended
@on(authorization="acl", super_users="User:ANONYMOUS")
def test_the_defaults_of_a_tenant_are_no_difference_and_are_the_fallback(scene):
    scene.admin.tenants.create("shop", limits={"retention.ms.max": "5d"}, defaults={"retention.ms": "1d"})
    manifest = "topics: {shop.a: , shop.b: {settings: {retention.ms: 2d}}}\nqueues: {shop.q: }"
    scene.apply(manifest)
    assert scene.differences(manifest, 0) == []
    assert "older than 24 h" in scene.apply("topics: {shop.b: }", status=1)


@on(audit_topic="audit")
def test_only_claimed_topics_are_deleted_and_only_on_request(scene):
    for name in ("shop.old", "shopping", "_own", "quorumlog-cdc-shop"):
        scene.cluster.create_topic(name)
    scene.admin.topics.create("audit", exist_ok=True)
    scene.cluster.create_topic("shop.letters", configs={"errors.deadletterqueue.group.enable": True})
    scene.cluster.create_queue("shop.jobs")
    before = set(scene.admin.topics.all())
    manifest = "claims: [shop.*]\ntopics:"
    assert [(change["action"], change["name"]) for change in scene.differences(manifest, 3)] == [("delete", "shop.old")]
    assert "kept without --delete: topic shop.old" in scene.apply(manifest, "--yes")
    assert "--yes" in scene.apply(manifest, "--delete", status=1)
    assert "needs the names that the file owns" in scene.apply("topics:", "--delete", "--yes", status=1)
    scene.apply(manifest, "--delete", "--yes", "--dry-run")
    assert set(scene.admin.topics.all()) == before
    scene.apply(manifest, "--delete", "--yes")
    assert before - set(scene.admin.topics.all()) == {"shop.old"}
    scene.apply("claims: ['*']\ntopics:", "--delete", "--yes")
    assert before - set(scene.admin.topics.all()) == {"shop.old", "shopping"}


@pytest.mark.extended
@on(3)
def test_each_kind_is_deleted(scene):
    scene.apply(SHOP)
    only_money = "claims: [shop.money]\nschemas:"
    assert "other subjects refer to it: shop.orders-value" in scene.apply(only_money, "--delete", "--yes", status=1)
    empty = "claims: [shop.*]\ntopics:\nqueues:\nacls:\nquotas:\nschemas:"
    scene.apply(empty, "--delete", "--yes")
    assert scene.command("export").stdout == "topics: {}\n" and scene.cluster.topics() == []


def test_the_topics_of_a_queue_cannot_be_declared_as_topics(scene):
    scene.cluster.create_queue("jobs")
    output = scene.apply("topics:\n  jobs:\n  dlq.jobs:", "--yes", status=1)
    assert "it is the topic of queue 'jobs'" in output and "it is the dead-letter topic of queue 'jobs'" in output


@pytest.mark.extended
def test_the_options_of_a_queue_are_changed_and_reset(scene):
    scene.apply("queues: {q: }")
    manifest = "queues: {q: {partitions: 2, backoff: 10m, ordered: true, jobs_per_worker: 4, retention: -1, delays: false}}"
    scene.apply(manifest)
    queue = scene.admin.queues.describe("q")
    assert (queue.is_ordered, queue.jobs_per_worker, scene.own_settings("q")["retention.ms"]) == (True, 4, "-1")
    assert scene.admin.configs.describe(Resource.group("q"))["share.backoff.max.ms"].value == "600000"
    assert "older than 14 d" in scene.apply("queues: {q: }", status=1)
    scene.apply("queues: {q: }", "--yes")
    assert not scene.admin.queues.describe("q").is_ordered


@pytest.mark.extended
def test_a_queue_takes_over_an_early_topic_and_the_remains_of_an_earlier_queue(scene):
    scene.cluster.create_topic("early")
    scene.cluster.create_queue("again", attempts=3)
    scene.cluster.delete_topic("again")
    manifest = "queues: {early: {partitions: 2}, again: , endless: {retention: -1}}"
    scene.apply(manifest)
    assert scene.differences(manifest, 0) == [] and scene.admin.queues.describe("again").attempts == 10


@pytest.mark.extended
def test_a_schema_must_be_compatible_at_the_level_of_the_file(scene):
    scene.apply("schemas: {s: {text: '\"int\"'}}")
    breaking = "topics: {t: }\nschemas: {s: {text: '\"string\"'%s}}"
    assert "line 2: cannot change subject s: the schema is incompatible" in scene.apply(breaking % "", "--yes", status=1)
    assert scene.cluster.topics() == [] and scene.differences(breaking % "", 3)[1]["refusal"]
    scene.apply(breaking % ", compatibility: NONE")
    scene.apply(breaking % "")
    registry = target_of(scene.admin).registry()
    assert (registry.versions("s"), registry.level("s")) == ([1, 2], "BACKWARD")


@pytest.mark.extended
@on(3)
def test_a_run_that_has_failed_half_way_is_continued(scene, monkeypatch):
    perform = applying.perform

    def failing(admin, registry, step):
        if step.kind == "quota":
            scene.cluster.fail("AlterClientQuotas", "CLUSTER_AUTHORIZATION_FAILED")
        perform(admin, registry, step)

    with monkeypatch.context() as patch:
        patch.setattr(applying, "perform", failing)
        output = scene.apply(SHOP, status=1)
    assert "done: create topic shop.orders" in output and "line 17: cannot create quotas of user shop.web" in output
    assert "made 8 changes" in scene.apply(SHOP)
    assert scene.differences(SHOP, 0) == []


@on(authorization="acl", super_users="User:ANONYMOUS")
def test_a_limit_that_only_the_topics_together_exceed_fails_the_run(scene):
    scene.admin.tenants.create("shop", limits={"partitions.max": "3"})
    output = scene.apply("topics: {shop.a: {partitions: 2}, shop.b: {partitions: 2}}", status=1)
    (created,) = scene.cluster.topics()
    assert f"done: create topic {created}" in output and "line 1: cannot create topic" in output


@pytest.mark.parametrize(("retention", "status"), [("30d", 0), ("1h", 1)])
def test_a_topic_that_appears_meanwhile_is_corrected_unless_that_discards_records(scene, monkeypatch, retention, status):
    perform = applying.perform

    def overtaken(admin, registry, step):
        scene.admin.topics.create("t", configs={"retention.ms": 7 * DAY_MS}, exist_ok=True)
        perform(admin, registry, step)

    monkeypatch.setattr(applying, "perform", overtaken)
    output = scene.apply(f"topics: {{t: {{settings: {{retention.ms: {retention}}}}}}}", "--yes", status=status)
    assert ("further differences appeared" if status else "also done: change topic t") in output
    assert scene.own_settings("t") == {"retention.ms": str((7 if status else 30) * DAY_MS)}


@pytest.mark.extended
@on(authorization="acl", super_users="User:root", allow_everyone_if_no_acl_found=True)
def test_a_missing_permission_is_found_before_the_first_change(scene):
    scene.cluster.create_topic("shop.old")
    scene.cluster.create_queue("shop.jobs")
    acls = """\
        acls:
          - {user: ANONYMOUS, allow: describe, resource: cluster}
          - {user: ANONYMOUS, allow: read, resource: "group:shop.jobs"}
    """
    scene.apply(acls, "--yes")
    output = scene.apply("topics: {t: }\nacls: [{user: ann, allow: read, resource: 'topic:t'}]", status=1)
    assert "line 2" in output and "ALTER" in output and "t" not in scene.cluster.topics()
    assert "may belong to a queue" in scene.apply("claims: [shop.*]\ntopics:", "--delete", "--yes", status=1)
    assert {"shop.old", "shop.jobs"} <= set(scene.cluster.topics())
    incomplete = scene.command("export", status=1)
    assert "shop.old" in incomplete.stdout and "topic shop.jobs: it may belong to a queue" in incomplete.stderr


@pytest.mark.extended
@on(authorization="acl", super_users="User:root", allow_everyone_if_no_acl_found=True)
@pytest.mark.parametrize("hidden", ["topic:shop., prefix: true", "topic:shop.secret"])
def test_topics_that_the_user_may_not_see_are_not_taken_for_absent(scene, hidden):
    scene.cluster.create_topic("shop.secret")
    scene.apply(f"acls: [{{user: ann, allow: read, resource: {hidden}}}]", "--yes")
    path = write(scene.folder, "claims: [shop.*, 'User:ann']\ntopics: {other: }")
    for words in (("diff", path), ("apply", path, "--delete", "--yes"), ("export", "shop.*")):
        assert "may not see all topics that 'shop.*' covers" in scene.command(*words, status=1).stderr
    assert "other" not in scene.admin.topics.all()
    scene.command("apply", path)
    declared = write(scene.folder, "topics: {shop.secret: }")
    assert "lacks DESCRIBE for topic 'shop.secret'" in scene.command("diff", declared, status=1).stderr


@on(authorization="acl", super_users="User:root", allow_everyone_if_no_acl_found=True)
def test_subjects_that_the_user_may_not_see_are_not_taken_for_absent(scene):
    scene.apply("schemas: {shop.a-value: {text: '\"int\"'}}")
    scene.apply("acls: [{user: ann, allow: read, resource: 'topic:shop.', prefix: true}]", "--yes")
    for words in (("diff", write(scene.folder, "claims: [shop.*]\nschemas:")), ("export", "shop.*")):
        assert "login is needed" in scene.command(*words, status=1).stderr


def test_a_claim_is_named_if_the_registry_denies_a_user_its_subjects():
    class Registry:
        def versions(self, subject):
            if subject.startswith("shop."):
                raise Refusal(40301, "denied", status=403)
            return []

    (problem,) = hidden_subjects(Registry(), Claims(("pay.*", "shop.*")))
    assert "may not see all subjects that 'shop.*' covers" in problem


@on(authorization="acl", super_users="User:root", allow_everyone_if_no_acl_found=True)
def test_a_queue_whose_group_is_hidden_is_a_difference(scene):
    scene.cluster.create_queue("shop.jobs")
    scene.apply("acls: [{user: ann, allow: read, resource: 'group:shop.jobs'}]", "--yes")
    (change,) = scene.differences("claims: [shop.*]\nqueues:", 3)
    assert change["name"] == "shop.jobs" and "may belong to a queue" in change["refusal"]


@on(authorization="acl", super_users="User:ANONYMOUS")
def test_a_new_denial_needs_a_confirmation(scene):
    scene.apply("acls: [{user: ann, allow: read, resource: 'topic:*'}]")
    denial = "acls: [{user: ann, deny: read, resource: 'topic:t'}]"
    assert "Clients that have this access lose it" in scene.apply(denial, status=1)
    assert len(scene.admin.acls.describe()) == 1
    scene.apply(denial, "--yes")
    assert scene.differences(denial, 0) == []


@pytest.mark.extended
@on(authorization="acl", super_users="User:ANONYMOUS", allow_everyone_if_no_acl_found=True)
def test_the_first_acl_of_an_open_resource_needs_a_confirmation(scene):
    manifest = "acls: [{user: %s, allow: read, resource: %s}]"
    assert "open to all users" in scene.apply(manifest % ("ann", "topic:t"), status=1)
    scene.apply(manifest % ("ann", "topic:t"), "--yes")
    scene.apply(manifest % ("bob", "topic:t"))
    for wider in ("group:t", "topic:*", "topic:t, prefix: true"):
        scene.apply(manifest % ("bob", wider), status=1)
    scene.apply(manifest % ("bob", "topic:t, prefix: true"), "--yes")
    scene.apply(manifest % ("eve", "topic:t2, prefix: true"))


@pytest.mark.extended
@on(authorization="acl", super_users="User:root", allow_everyone_if_no_acl_found=True)
@pytest.mark.parametrize(
    ("operation", "resource"), [("delete", "topic:q"), ("delete", "topic:dlq.q"), ("alter-configs", "group:q")]
)
def test_a_queue_keeps_its_progress_if_the_user_may_not_delete_all_of_it(scene, operation, resource):
    scene.cluster.create_queue("q")
    acls = f"""\
        acls:
          - {{user: ANONYMOUS, allow: [describe, describe-configs], resource: cluster}}
          - {{user: ANONYMOUS, allow: all, resource: "{resource}"}}
          - {{user: ANONYMOUS, deny: {operation}, resource: "{resource}"}}
    """
    scene.apply(acls, "--yes")
    assert "Nothing was changed" in scene.apply("claims: [q]\nqueues:", "--delete", "--yes", status=1)
    assert scene.admin.groups.find("q") is not None and scene.cluster.topics() == ["dlq.q", "q"]


@pytest.mark.extended
@pytest.mark.parametrize("path", [("mode", "s"), ("mode",)])
def test_a_read_only_subject_is_found_before_the_first_change(scene, path):
    manifest = "schemas: {s: {text: '\"int\"'}}"
    scene.apply(manifest)
    target_of(scene.admin).registry().send("PUT", *path, body={"mode": "READONLY"})
    assert scene.differences(manifest, 0) == []
    for changed in (manifest.replace("int", "long"), "schemas:"):
        assert "mode READONLY" in scene.apply(f"claims: [s]\ntopics: {{t: }}\n{changed}", "--delete", "--yes", status=1)
    assert scene.cluster.topics() == []


@pytest.mark.extended
def test_the_other_configuration_of_a_subject_stays(scene):
    manifest = "schemas: {s: {text: '\"int\"'}}"
    scene.apply(manifest)
    registry = target_of(scene.admin).registry()
    registry.send("PUT", "config", "s", body={"normalize": True})
    assert scene.differences(manifest, 0) == [] and "compatibility" not in scene.command("export").stdout
    registry.send("PUT", "config", "s", body={"compatibility": "FULL"})
    assert "compatibility FULL -> BACKWARD" in scene.apply(manifest)
    assert registry.get("config", "s") == {"compatibilityLevel": "BACKWARD", "normalize": True}
    assert scene.differences(manifest, 0) == []


@pytest.mark.extended
@on(3)
def test_each_partition_must_have_the_replication_factor(scene):
    scene.admin.topics.create("t", partitions=2, replication_factor=1)
    scene.command("topics", "reassign", "t:0", "--to", "1,2,3", "--yes")
    (change,) = scene.differences("topics: {t: {replication_factor: 3}}", 3)
    assert change["differences"] == [{"key": "replication_factor", "old": "1 and 3", "new": "3"}]


def test_an_export_equals_its_cluster_and_creates_an_equal_one(scene, run):
    for name in ("no", "010", "1e3"):
        scene.cluster.create_topic(name, configs={"retention.ms": 90_001, "retention.bytes": 5_000_000})
    scene.cluster.create_queue("jobs", is_ordered=True, retention_ms=DAY_MS, backoff_ms=0)
    for words in (
        "users create ann",
        "acls create --user a*\x1b[2J --operation read --resource topic:x* --as-written",
        "acls create --user “ann” --operation alter --resource cluster",
        "quotas alter --user-default --client-id 007 consumer_byte_rate=1234567",
        "quotas alter --ip ::1 connection_creation_rate=5",
    ):
        scene.command(*words.split(), text="hunter2-secret\n")
    registry = target_of(scene.admin).registry()
    register_version(registry, "money", request_body(json.dumps(MONEY), "AVRO"))
    uses_money = [{"name": "shop.Money", "subject": "money", "version": 1}]
    register_version(registry, "order", request_body(json.dumps(ORDER), "AVRO", uses_money))
    newer = MONEY | {"fields": [*MONEY["fields"], {"name": "unit", "type": "string", "default": "€"}]}
    register_version(registry, "money", request_body(json.dumps(newer), "AVRO"))
    register_version(registry, "proto", request_body('syntax = "proto3";\nmessage A {\n\tstring b = 1; \n}', "PROTOBUF"))
    register_version(registry, ":.team:json", request_body('{"type": "number", "maximum": 1e3}', "JSON"))

    text = scene.command("export").stdout
    assert "hunter2" not in text and "\x1b" not in text and "claims" not in text and "dlq.jobs" not in text
    assert set(yaml.safe_load(text)["schemas"]) >= {"money", "order", "proto"}
    Draft7Validator(json.loads(run("export", "--json-schema").stdout)).validate(yaml.safe_load(text))
    assert scene.differences(text, 0) == []
    with Cluster(1) as other, Admin(other.bootstrap_servers) as admin:
        copy = Scene(other, admin, run, scene.folder)
        assert "\x1b" not in copy.apply(text)
        assert copy.command("export").stdout == text


@pytest.mark.extended
def test_an_export_of_some_names_claims_them(scene):
    scene.apply("topics: {shop.a: , other: }\nqueues: {shop.q: , jobs: }")
    expected = """\
        claims: [shop.*]
        topics:
          shop.a:
            partitions: 1
            replication_factor: 1
        queues:
          shop.q:
            partitions: 1
    """
    assert scene.command("export", "shop.*").stdout == textwrap.dedent(expected).rstrip(" ")
    assert "one * at its end" in scene.command("export", "*.a", status=2).stderr


def test_the_retention_of_a_queue_decides_about_finished_jobs(scene):
    def limits():
        return [scene.own_settings("q")[key] for key in ("retention.ms", "quorumlog.finished.retention.ms")]

    scene.apply("queues: {q: {retention: -1}}")
    assert limits() == ["-1", "-1"]
    assert "Finished jobs are deleted" in scene.apply("queues: {q: }", status=1)
    scene.apply("queues: {q: }", "--yes")
    assert limits() == ["-1", str(14 * DAY_MS)]
    scene.apply("queues: {q: {retention: 14d}}", "--yes")
    assert limits() == [str(14 * DAY_MS), "-1"]
