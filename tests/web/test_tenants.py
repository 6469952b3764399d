"""Tests of tenants through the commands, librdkafka, the registry, the console, metrics and backups."""

import json
from collections.abc import Callable

import httpx2
import pytest
from confluent_kafka import KafkaError, Producer
from playwright.sync_api import expect

from quorumlog.admin import Admin, AdminError, Security, Servers
from quorumlog.node.telemetry.declared import METRICS
from quorumlog.testing import Cluster, MemoryObjects
from tests.cli.tenant_access import OPEN, login, run
from tests.cluster.listeners import ListenersCluster, cluster_with
from tests.support.waiting import wait_until
from tests.tiering.shop import QUICK, TIERED, wait_uploaded, write
from tests.web.conftest import PASSWORD, Api
from tests.web.forms import confirm, fill, press

pytestmark = [pytest.mark.process, pytest.mark.slow]


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    """A one-node cluster with the tenants acme (user `ann`) and beta (user `bob`), each with one topic."""
    (scrapers := tmp_path_factory.mktemp("http") / "users").write_text(f"scraper:{PASSWORD}\n")
    settings = {"delegation_token_secret": "s" * 32, "http_users_file": scrapers, **OPEN}
    with cluster_with({"SECURED": "SASL_PLAINTEXT"}, nodes=1, **settings) as cluster:
        with Admin(cluster.bootstrap_servers) as admin:
            for user in ("admin", "ann", "bob"):
                admin.users.create(user, PASSWORD)
        limits = "--limit partitions.max=4 --limit stored.bytes.max=1MB --limit retention.ms.max=1d --default num.partitions=2"
        run(cluster.bootstrap_servers, f"tenants create acme --user User:ann {limits} --limit producer_byte_rate=10MB/s")
        run(cluster.bootstrap_servers, "tenants create beta --user bob")
        for user, topic in (("ann", "acme.orders"), ("bob", "beta.secret")):
            with Admin(login(cluster, user)) as admin:
                admin.topics.create(topic)
        cluster.servers = Servers(cluster.bootstrap("SECURED"), Security("SASL_PLAINTEXT"))
        yield cluster


def test_the_commands_show_usage_and_name_what_is_wrong(shared):
    at, errors = shared.bootstrap_servers, []
    producer = Producer(login(shared, "ann") | {"enable.idempotence": True})
    for _ in range(3):
        producer.produce("acme.orders", bytes(600_000), on_delivery=lambda error, _: errors.append(error and error.code()))
        assert producer.flush(30) == 0
    assert errors == [None, None, KafkaError.POLICY_VIOLATION]
    wait_until(lambda: "1.1 MiB of" in run(at, "tenants describe acme"), timeout_s=30, pause_s=0.1)
    shown = run(at, "tenants describe acme")
    assert "partitions: 2 of 4\nstored: 1.1 MiB of 976.6 KiB" in shown
    assert [one["name"] for one in json.loads(run(at, "tenants list --output json"))] == ["acme", "beta"]
    metrics = httpx2.get(f"http://{shared.nodes[0].http}/metrics", auth=("scraper", PASSWORD), trust_env=False).text
    assert 'quorumlog_tenant_refused_batches_total{tenant="acme"} 1' in metrics
    assert all(f"\n{metric.prometheus_name}" in metrics for name, metric in METRICS.items() if name.startswith("tenant."))
    for words, reason in (
        ("tenants create acme", "exists already"),
        ("tenants create other --prefix acme_", "overlaps"),
        ("tenants create other --user admin", "super user"),
        ("tenants alter acme --limit partition.max=3", "partitions.max"),
        ("tenants alter acme --limit stored.bytes.max=lots", "is no size"),
        ("tenants alter acme --remove-user bob", "is no user of"),
        ("tenants alter acne --add-user eve", "acme"),
        ("tenants delete acme", "acme.orders"),
    ):
        assert reason in run(at, words, status=1)
    assert "tenant acme" in run(at, "acls explain --user ann --operation read --resource topic:beta.secret", status=1)


def test_a_delegation_token_is_confined_as_its_owner(shared):
    with Admin(login(shared, "ann")) as admin:
        token = admin.tokens.create()
    with Admin(login(shared, token.id) | {"sasl.password": token.password, "sasl.scram.tokenauth": "true"}) as admin:
        assert (list(admin.metadata().topics), admin.tenants.names()) == (["acme.orders"], ["acme"])
        with pytest.raises(AdminError, match=r"partitions\.max is 4"):
            admin.topics.create("acme.more", partitions=3)


def test_schema_ids_and_contexts_of_other_tenants_appear_not_to_exist(shared):
    def ask(user, method, path, body=None):
        headers = {"accept": "application/vnd.schemaregistry.v1+json"}
        url = f"http://{shared.nodes[0].http}{path}"
        response = httpx2.request(method, url, json=body, auth=(user, PASSWORD), headers=headers, trust_env=False, timeout=30)
        return response.json() if response.is_success else response.json()["error_code"]

    own = ask("ann", "POST", "/subjects/acme.orders-value/versions", {"schema": '"int"'})
    secret = ask("bob", "POST", "/subjects/beta.secret-value/versions", {"schema": '"long"'})
    ask("bob", "POST", "/subjects/:.plans:beta.secret-value/versions", {"schema": '"long"'})
    for path in ("", "/schema", "/subjects", "/versions"):
        assert ask("ann", "GET", f"/schemas/ids/{secret['id']}{path}") == ask("ann", "GET", f"/schemas/ids/99{path}") == 40403
        assert not isinstance(ask("ann", "GET", f"/schemas/ids/{own['id']}{path}"), int)
    for path in ("", "/subjects"):
        url = f"http://{shared.nodes[0].http}/schemas/ids/00{secret['id']}{path}"
        assert httpx2.get(url, auth=("ann", PASSWORD), trust_env=False).json()["message"] == f"Schema {secret['id']} not found"
    assert [len(ask(user, "GET", f"/schemas/guids/{secret['guid']}/ids")) for user in ("ann", "bob")] == [0, 2]
    assert [ask(user, "GET", "/contexts") for user in ("ann", "bob")] == [["."], [".", ".plans"]]
    assert "maxId" not in ask("ann", "GET", f"/schemas/ids/{own['id']}?fetchMaxId=true")
    assert ask("ann", "GET", "/subjects") == ["acme.orders-value"]
    assert "beta" not in str(ask("ann", "GET", "/schemas?subjectPrefix=:*:"))
    assert ask("ann", "POST", "/subjects/orders-value/versions", {"schema": '"int"'}) == 40301
    assert ask("ann", "PUT", "/mode/acme.new-value", {"mode": "import"}) == ask("ann", "PUT", "/config", {}) == 40301


def test_no_route_of_the_console_shows_another_tenant(shared, serve):
    operator = serve(shared.servers).log_in("admin")
    assert "beta.secret" in str(operator.get("topics"))
    operator.post("session", {"user": "ann", "password": PASSWORD})  # the same console, which has seen everything
    paths = [path.removeprefix("/api/") for path, methods in operator.get("openapi.json")["paths"].items() if "get" in methods]
    answers = {path: operator.http.get(path, params={"text": "secret", "q": "secret"}) for path in paths}
    assert "acme.orders" in answers["topics"].text
    assert [one["name"] for one in answers["tenants"].json()] == ["acme"]
    assert [path for path, answer in answers.items() if "beta" in answer.text or answer.status_code == 500] == []
    operator.send("PUT", "tenant", {"name": "acme", "limits": {"partitions.max": None}}, expect=403)


def test_tenants_are_restored_from_a_backup(shared, tmp_path):
    run(shared.bootstrap_servers, f"backup create {tmp_path}")
    with Cluster(nodes=1, settings={"authorization": "acl", **OPEN}) as new:
        assert "the tenants acme, beta" in run(new.bootstrap_servers, f"backup restore {tmp_path} --dry-run")
        run(new.bootstrap_servers, f"backup restore {tmp_path} --rules")
        old, restored = (json.loads(run(one.bootstrap_servers, "tenants list --output json")) for one in (shared, new))
    assert [one | {"usage": None} for one in restored] == [one | {"usage": None} for one in old]


@pytest.mark.extended
def test_tiered_bytes_count_for_a_tenant_and_a_restore_keeps_the_tenant():
    store, settings = MemoryObjects("memory://old"), {"authorization": "acl", **OPEN, **QUICK}
    with Cluster(nodes=1, settings=settings, object_store=store) as old, Admin(old.bootstrap_servers) as admin:
        admin.tenants.create("acme", users=["ann"], limits={"partitions.max": "1"})
        old.create_topic("acme.t", partitions=1, configs=TIERED)
        write(old, "acme.t", [(None, bytes(10_000))])
        wait_uploaded(admin, "acme.t")
        wait_until(
            lambda: (usage := admin.tenants.describe("acme").usage) and usage.stored_bytes > 10_000, "the usage", timeout_s=90
        )
    with (
        Cluster(nodes=1, settings=settings, object_store=MemoryObjects(), restore_from=store) as new,
        Admin(new.bootstrap_servers) as admin,
    ):
        assert admin.tenants.describe("acme").users == ["ann"]
        wait_until(
            lambda: (usage := admin.tenants.describe("acme").usage) and usage.stored_bytes > 10_000,
            "the bytes in the bucket",
            timeout_s=90,
        )
        with pytest.raises(AdminError, match=r"partitions\.max is 1"):
            admin.topics.create("acme.more", partitions=1)


@pytest.mark.extended
def test_the_page_creates_changes_and_deletes_a_tenant(shared, serve, browse):
    tab = browse(serve(shared.servers))
    page, dialog = tab.open("access?tab=tenants"), tab.page.get_by_role("dialog")
    tab.log_in("admin", PASSWORD)
    press(page, "Create tenant")
    fill(
        dialog,
        Name="gamma",
        Partitions="7",
        Groups_on_each_node="5",
        **{"Users, separated by semicolons": "<b>gil</b>; CN=gus,O=x; g*"},
    )
    dialog.get_by_label("As written").check()
    press(dialog, "Preview")
    expect(dialog).to_contain_text("User:<b>gil</b> loses what is open to all")
    confirm(page, "Create tenant")
    row = page.get_by_role("row").filter(has_text="gamma")
    press(row, "Change")
    with Admin(shared.bootstrap_servers) as other:  # while the dialog is open
        other.tenants.alter("gamma", added_users=["late"], limits={"groups.per.node.max": "6"})
    expect(page.locator("tr", has_text="gamma")).to_contain_text("groups.per.node.max=6")
    fill(dialog, Partitions="", **{"Users, separated by semicolons": "<b>gil</b>; g*", "Stored bytes, such as 50GB": "1GiB"})
    press(dialog, "Preview")
    confirm(page, "Change")
    expect(row).to_contain_text("stored.bytes.max=1073741824")
    expect(row).to_contain_text("groups.per.node.max=6")
    expect(row).to_contain_text("late")
    expect(row).to_contain_text("<b>gil</b>")
    expect(row).not_to_contain_text("gus")
    tab.check()
    press(row, "Delete")
    page.get_by_label("to confirm").fill("gamma")
    confirm(page, "Delete")
    expect(row).to_have_count(0)


@pytest.mark.extended
def test_the_console_refuses_users_that_would_not_be_confined(shared: ListenersCluster, serve: Callable[..., Api]) -> None:
    api = serve(shared.servers).log_in("admin")
    for user, as_written, reason in (("User:admin", True, "super user"), ("eve, fay", False, "no list")):
        assert reason in str(api.post("tenants", {"name": "delta", "users": [user], "as_written": as_written}, expect=400))
        assert reason in str(api.send("PUT", "tenant", {"name": "beta", "added_users": [user]}, expect=400))


@pytest.mark.extended
def test_the_preview_of_a_decommission_names_the_topics_that_shrink_and_only_warns_of_tenants(serve, browse):
    with Cluster(nodes=4, settings={"authorization": "acl", **OPEN}) as cluster:
        run(at := cluster.bootstrap_servers, "tenants create shop")
        run(at, "topics create shop.all --replication-factor 4 --set min.insync.replicas=4")
        page = browse(serve(at)).open("node?id=4")
        press(page, "Decommission")
        press(dialog := page.get_by_role("dialog"), "Preview")
        for title in ("lose a replica", "If you stop it now"):
            expect(dialog.locator(".notice", has_text=title)).to_contain_text("shop.all")
        expect(dialog).not_to_contain_text("Do not stop")
