"""Tests that commands that delete or revoke something warn about the objects that depend on it."""

import threading

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin, Unavailable
from quorumlog.admin.dependents.removal import Removal
from quorumlog.admin.dependents.search import Dependents, dependents_of, run_checks
from quorumlog.admin.subscriptions import control
from quorumlog.cli import options
from quorumlog.cli.main import quorumlog
from tests.cli.tenant_access import login
from tests.cli.used_cluster import run, used

__all__ = ["used"]  # a fixture

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    ("words", "named"),
    [
        ("topics delete orders", "subscription 'hook' pushes"),
        ("topics delete jobs", "queue 'jobs' keeps its jobs"),
        ("topics delete dlq.jobs", "queue 'jobs' writes its dead-letter records"),
        ("topics delete db.public.t", "capture 'db' probably"),
        ("topics delete-records quorumlog-cdc-db --before end", "capture 'db' keeps its position"),
        ("groups delete-offsets jobs --topic orders", "queue 'jobs' keeps its progress"),
        ("groups delete hook", "subscription 'hook' keeps"),
        ("users delete ann", "subscription 'hook' belongs to User:ann"),
        ("users create ann --replace", "queue 'jobs' may lose"),
        ("users create admin --replace", "subscription 'hook' stops if its gateway"),
        ("acls delete --resource topic:orders", "subscription 'hook' stops"),
        ("acls delete --resource topic:jobs", "queue 'jobs' may lose"),
        ("acls create --deny --user ann --operation read --resource group:hook", "subscription 'hook' stops"),
        ("schema delete orders-value", "topic 'orders' validates"),
        ("tenants create shop", "void: User:* may describe cluster"),
        ("tenants create shop --user ann", "void in part: User:ann may do everything with topic:orders"),
    ],
)
def test_a_preview_names_the_dependent(used, words, named):
    said = run(used, f"{words} --dry-run").stderr
    assert named in said
    assert "not checked" not in said


def test_the_group_of_a_queue_is_not_deleted_alone(used):
    result = CliRunner().invoke(quorumlog, ["groups", "delete", "jobs", "--yes", "-b", used.bootstrap_servers])
    assert (result.exit_code, "quorumlog queues delete jobs" in result.output) == (1, True), result.output


@pytest.mark.sampled(every=4)
@pytest.mark.parametrize(
    "words",
    [
        "topics delete unused",
        "queues delete jobs",
        "subscriptions delete hook",
        "acls delete --resource topic:orders --operation read",
    ],
)
def test_a_harmless_removal_has_no_warning(used, words):
    assert run(used, f"{words} --dry-run").stderr == ""


@pytest.mark.extended
def test_a_token_has_the_dependents_of_its_login_but_owns_no_subscription(used, tmp_path):
    with Admin(login(used, "ann")) as ann:
        token = ann.tokens.create()
    settings = "".join(f"{key}={value}\n" for key, value in login(used, "admin").items())
    (file := tmp_path / "admin.properties").write_text(settings)
    said = CliRunner().invoke(quorumlog, ["tokens", "delete", "--dry-run", "--command-config", str(file), "--", token.id]).stderr
    assert "queue 'jobs' may lose" in said and "hook" not in said


def test_a_queue_and_a_subscription_have_dependents(used):
    with Admin(used.bootstrap_servers) as admin:
        admin.queues.create("mail")
        control.create(
            admin, control.SubscriptionSpec("ops.alarm", "dlq.mail", control.PushEndpoint(f"http://{used.nodes[0].http}/"))
        )
    assert "subscription 'ops.alarm' pushes the topic 'dlq.mail'" in run(used, "queues delete mail --dry-run").stderr
    run(used, "tenants create ops")
    assert "tenant 'ops' owns" in run(used, "subscriptions delete ops.alarm --dry-run").stderr
    run(used, "tenants delete ops")


@pytest.mark.extended
def test_confirmation_is_requested_only_on_a_terminal(used, monkeypatch):
    assert run(used, "tenants create shop --prefix db.").stdout.startswith("created the tenant")
    assert "tenant 'shop' owns 'db.public.t'" in run(used, "topics delete db.public.t --dry-run").stderr
    assert run(used, "tenants delete shop --keep-topics").stdout == "deleted the tenant shop\n"
    monkeypatch.setattr(options, "_has_terminal", lambda: True)
    run(used, "tenants create shop", status=1, answer="n\n")
    assert "shop" not in run(used, "tenants list").stdout


def test_what_a_user_may_not_see_is_not_checked(used):
    with Admin(login(used, "ann")) as ann:
        assert dependents_of(ann, Removal(topics=["orders", "db.public.t"])) == Dependents(
            ["subscription 'hook' pushes the topic 'orders'"],
            ["subscriptions, queues, mirrors, captures, tenants (this user may not see all of them)"],
        )


@pytest.mark.extended
def test_a_failed_check_keeps_what_it_found():
    def failing():
        yield "first"
        raise Unavailable("node 2 is down")

    assert run_checks({"queues": failing}, 30) == Dependents(["first"], ["queues (node 2 is down)"])


@pytest.mark.extended
def test_a_late_check_is_not_waited_for():
    ended = threading.Event()

    def late():
        ended.wait(30)
        yield "late"

    assert run_checks({"mirrors": late}, 0) == Dependents([], ["mirrors (no result within 0 s)"])
    ended.set()
