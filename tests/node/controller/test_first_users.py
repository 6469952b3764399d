"""Tests of the initial SCRAM users that `--add-scram` gives a new cluster."""

import random
from dataclasses import replace
from pathlib import Path
from typing import Any, cast
from uuid import uuid4

import pytest

from quorumlog.metadata.access.entries import ScramMechanism
from quorumlog.metadata.controller import ControllerConfig
from quorumlog.metadata.image import Image
from quorumlog.node.controller.active_controller import ActiveController
from quorumlog.node.controller.cluster_view import ClusterView
from quorumlog.node.controller.first_users import KEY, first_users, parse_users, save_first_users
from quorumlog.security.sasl.accounts import is_password_of
from tests.fakes.store import SimStore
from tests.fakes.virtual_time import LoopClock, run
from tests.node.controller.fake_quorum import FakeQuorum

SHA_512 = ScramMechanism.SCRAM_SHA_512
CONFIG = ControllerConfig(session_timeout_s=2.0, leader_rebalance_interval_s=0)


def test_a_user_is_given_as_in_kafka(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`--add-scram` takes Kafka's syntax, with the password inline, in a file, or in an environment variable."""
    (tmp_path / "secret").write_text("a,b]\n")
    monkeypatch.setenv("SECRET", "a,b]")
    for password in ('password="a,b]"', f"passwordfile={tmp_path}/secret", "passwordenv=SECRET"):
        (change,) = parse_users([f"SCRAM-SHA-512=[name=admin,iterations=5000,{password}]"]).changes
        assert (change.user, change.mechanism) == ("admin", SHA_512)
        assert change.credential is not None
        assert change.credential.iterations == 5000
        assert is_password_of(change.credential, SHA_512, "a,b]")


@pytest.mark.parametrize(
    "text",
    [
        "admin:secret",
        "SCRAM-SHA-1=[name=admin,password=secret]",
        "SCRAM-SHA-512=[name=admin]",
        "SCRAM-SHA-512=[name=admin,password=]",
        "SCRAM-SHA-512=[password=secret]",
        "SCRAM-SHA-512=[name=admin,password=secret,iterations=1]",
        "SCRAM-SHA-512=[name=admin,password=secret,passwordenv=SECRET]",
        "SCRAM-SHA-512=[name=admin,password=secret,more=less]",
    ],
)
def test_a_refusal_does_not_repeat_the_password(text: str) -> None:
    """The error for an invalid `--add-scram` value omits the password, because others may read the output."""
    with pytest.raises(ValueError, match="--add-scram") as caught:
        parse_users([text])
    assert "secret" not in str(caught.value)


def test_the_store_keeps_credentials_and_no_passwords() -> None:
    """The initial users can be saved to the store and read back, and the stored bytes contain no password."""
    store = SimStore(random.Random(1))
    assert first_users(store).changes == ()
    users = parse_users(["SCRAM-SHA-512=[name=admin,password=secret]", "SCRAM-SHA-256=[name=admin,password=secret]"])
    save_first_users(store, users)
    assert first_users(store) == users
    assert b"secret" not in (store.get(KEY) or b"")


def test_only_the_first_controller_creates_the_initial_users() -> None:
    """Only a cluster's first controller creates the initial users, so a failover cannot undo later changes to them."""

    async def main() -> None:
        users = parse_users(["SCRAM-SHA-512=[name=admin,password=secret]"])
        cluster = ClusterView("test")
        cluster.publish(Image("test"), None)
        quorum = FakeQuorum(cluster)
        made = ActiveController(cluster, cast(Any, quorum), LoopClock(), CONFIG, new_uuid=uuid4, first_users=users)
        made.activate(1)
        quorum.commit()
        assert list(cluster.image.access.credentials) == [("admin", SHA_512)]
        made.deactivate()
        cluster.publish(replace(cluster.image, next_broker_epoch=2), None)
        made.activate(2)
        assert quorum.proposed == []
        made.deactivate()

    run(main())
