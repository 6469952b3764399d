"""Tests that commands that use a bucket retry temporary S3 errors, and report permanent ones without a traceback."""

from itertools import count

import pytest
from click.testing import CliRunner

from quorumlog.admin import Admin
from quorumlog.cli.main import quorumlog
from quorumlog.connect.lake import sink
from quorumlog.host import object_clients, object_retries
from quorumlog.node.__main__ import main as node_program
from quorumlog.testing import Cluster, MemoryObjects
from tests.fakes.s3 import FakeS3, serving
from tests.fakes.s3_errors import PERMANENT, TEMPORARY
from tests.host.trusted_ca import one_trusted_ca  # noqa: F401 - a fixture
from tests.support.seaweed import environment
from tests.tiering.shop import QUICK, TIERED, read, wait_uploaded, write

pytestmark = pytest.mark.slow
NUMBERS = count()


@pytest.fixture(scope="module")
def source():
    """A cluster with one uploaded record in a tiered topic, paired with a copy of the objects in its bucket."""
    store = MemoryObjects()
    with Cluster(1, settings=QUICK, object_store=store) as cluster, Admin(cluster.bootstrap_servers, timeout_s=60) as admin:
        write(cluster, cluster.create_topic("orders", partitions=1, configs=TIERED), [(b"key", b'{"n": 1}')])
        wait_uploaded(admin, "orders")
        admin.logs.flush()
        yield cluster, dict(store.objects)


@pytest.fixture
def s3(monkeypatch, source):
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr(object_clients, "RETRIES", 0)
    monkeypatch.setattr(object_retries, "BACKOFF_MIN_S", 0.001)
    fake = FakeS3()
    fake.checks_conditions = True
    fake.objects = {f"old/{key}": data for key, data in source[1].items()}
    with serving(fake.respond) as fake.endpoint:
        yield fake


@pytest.fixture
def call(s3, source, tmp_path):
    """A function that runs a named backup, recovery or lake command against the fake S3, by default with a new target."""

    def run(command, target=None):
        target = target or f"new{next(NUMBERS)}"
        server = ["-b", source[0].bootstrap_servers]
        node = ["node_id=1", "cluster_id=new", "voters=1@127.0.0.1:1", f"data_dir={tmp_path / target}"]
        node.append(f"remote_storage_url={s3.url(target)}")
        lake = ["lake", "run", s3.url(target), "--topic", "orders", "--until-end", *server]
        words = {
            "create": ["backup", "create", s3.url(target), "--topic", "orders", *server],
            "verify": ["backup", "verify", s3.url("backup")],
            "restore": ["backup", "restore", s3.url("backup"), "--topic", "orders", "--prefix", target, *server],
            "recover": ["restore", "--from", s3.url("old"), *(f"--set={setting}" for setting in node)],
            "parquet": lake,
            "iceberg": [*lake, "--catalog", f"sqlite:///{tmp_path / target}.db"],
        }
        program = node_program if command == "recover" else quorumlog  # `quorumlog recover` replaces its process with that one
        return CliRunner().invoke(program, words[command], catch_exceptions=False)

    return run


def test_backups_and_a_recovery_succeed_although_each_request_fails_once(s3, call, source):
    def fail_once(request):
        is_conditional = "if-none-match" in request.headers
        if (identity := (request.method, request.target, is_conditional)) in failed or request.target.endswith("/lock"):
            return None
        failed.add(identity)
        return TEMPORARY["ConditionalRequestConflict" if is_conditional else list(TEMPORARY)[len(failed) % len(TEMPORARY)]]

    s3.intercept = fail_once
    for command, target in (("create", "backup"), ("verify", None), ("restore", "restored-"), ("recover", None)):
        failed = set()
        result = call(command, target)
        assert result.exit_code == 0 and failed, result.output
    assert read(source[0], "restored-orders") == read(source[0], "orders")


@pytest.mark.extended
@pytest.mark.parametrize(("command", "key"), [("create", "/lock"), ("parquet", "000000000002.json")])
def test_a_conflict_is_not_taken_for_another_writer(s3, call, command, key):
    errors = [TEMPORARY["ConditionalRequestConflict"]]
    s3.intercept = lambda request: request.method == "PUT" and request.target.endswith(key) and errors and errors.pop()
    result = call(command)
    assert (result.exit_code, errors, "another" in result.output) == (0, [], False), result.output


@pytest.mark.sampled(every=6)
@pytest.mark.parametrize("command", ["create", "verify", "restore", "recover", "parquet", "iceberg"])
def test_a_permanent_s3_error_is_reported_at_any_point_of_a_command(s3, call, command, monkeypatch):
    if command in ("verify", "restore"):
        assert call("create", "backup").exit_code == 0
    s3.take_methods()
    assert call(command).exit_code == 0
    total = len(s3.requests)
    monkeypatch.setattr(sink, "_may_pass", lambda _error: False)  # as after its minute of retries
    for code, share in (("NoSuchBucket", 0), ("ExpiredToken", 0.3), ("KMS.DisabledException", 0.6)):
        s3.take_methods()
        s3.objects.pop("backup/lock", None)  # a refused command cannot remove it, and the next would wait for its expiry
        s3.intercept = lambda _, code=code, share=share: len(s3.requests) > share * total and PERMANENT[code]
        result = call(command)
        assert result.exit_code == 1 and code in result.output, result.output
