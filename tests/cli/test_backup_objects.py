"""Tests of `quorumlog backup` on an object store. A `file://` URL runs the same code as `s3://`."""

import json
import shutil

import pytest

from quorumlog.admin import AdminError
from quorumlog.admin.backup import files, objects
from quorumlog.admin.backup.catalogue import locked
from quorumlog.testing import Cluster
from tests.support.seaweed import environment, seaweed_server


@pytest.fixture(params=["file", pytest.param("s3", marks=pytest.mark.needs("seaweedfs"))])
def url(request, tmp_path, monkeypatch):
    if request.param == "file":
        yield f"file://{tmp_path}/prod"
        return
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    with seaweed_server() as server:
        yield server.url("prod")


def test_two_runs_are_verified_and_restored(run, url, monkeypatch):
    monkeypatch.setattr(files, "HELD_BYTES", 1)
    with Cluster(nodes=1) as cluster:
        at = ("-b", cluster.bootstrap_servers)
        cluster.create_topic("orders")
        for text in ("a\nb\n", "c\n"):
            assert run("produce", "orders", "--partition", 0, *at, text=text).exit_code == 0
            created = run("backup", "create", url, *at)
            assert created.exit_code == 0, created.output
        assert json.loads(run("backup", "verify", url, "--output", "json").stdout)["records"] == 3
        restored = run("backup", "restore", url, "--prefix", "new-", *at)
        assert restored.exit_code == 0, restored.output
        assert [line[-1] for line in run("consume", "new-orders", "--until-end", *at).stdout.splitlines()] == ["a", "b", "c"]


def test_a_copy_of_the_objects_is_a_directory_and_damage_is_named(run, tmp_path):
    url = f"file://{tmp_path}/prod"
    with Cluster(nodes=1) as cluster:
        run("produce", cluster.create_topic("orders"), "-b", cluster.bootstrap_servers, text="a\n")
        assert run("backup", "create", url, "-b", cluster.bootstrap_servers).exit_code == 0
    assert run("backup", "verify", shutil.copytree(tmp_path / "prod", tmp_path / "copy")).exit_code == 0
    (file,) = tmp_path.glob("prod/topics/orders/*.records")
    file.write_bytes(file.read_bytes()[:-1])
    assert f"{file} has" in run("backup", "verify", url).output
    file.unlink()
    assert f"{file} is missing" in run("backup", "verify", url).output


def test_a_url_with_a_password_is_refused(run):
    result = run("backup", "verify", "s3://id:hunter2@bucket/prod")
    assert (result.exit_code, "credentials" in result.output, "hunter2" in result.output) == (1, True, False)


def test_a_lock_holds_while_it_is_renewed(tmp_path, monkeypatch):
    monkeypatch.setattr(objects, "RENEW_S", 0.01)
    with objects.opened(f"file://{tmp_path}") as first, objects.opened(f"file://{tmp_path}") as second:
        with locked(first), pytest.raises(AdminError, match="another command uses"), locked(second):
            pass
        assert list(tmp_path.iterdir()) == []


def test_an_abandoned_lock_is_taken_over_and_its_owner_cannot_write(tmp_path, monkeypatch):
    monkeypatch.setattr(objects, "_renew", lambda *_: None)
    with objects.opened(f"file://{tmp_path}") as first, objects.opened(f"file://{tmp_path}") as second, locked(first):
        monkeypatch.setattr(objects, "ABANDONED_S", 0)
        with locked(second):
            (second / "document").write_bytes(b"new")
            with pytest.raises(AdminError, match="another command has taken over"):
                (first / "document").write_bytes(b"old")
    assert (tmp_path / "document").read_bytes() == b"new"
