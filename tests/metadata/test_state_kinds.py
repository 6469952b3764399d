"""Tests that every setting and record type declares how mirrors and restores handle it."""

from collections import Counter
from typing import get_args
from unittest.mock import Mock

from quorumlog.coordinators.groups import codec
from quorumlog.coordinators.transactions.records import TransactionRecord
from quorumlog.metadata.configs.mirror import mirror_config
from quorumlog.metadata.configs.topic import TOPIC_SETTINGS
from quorumlog.metadata.features.all_state_kinds import STATE_KINDS, state_kinds
from quorumlog.metadata.features.state_kind import CopyMethod, CopyOutcome
from quorumlog.metadata.image import Image
from quorumlog.metadata.persistent import PersistentMap
from quorumlog.metadata.records import ConfigRecord, Record, ResourceKind
from quorumlog.node.features.mirror.sync import Sync
from quorumlog.node.offline.bucket_restore.left_behind import FINDERS, left_behind
from quorumlog.wire.records.delay_entries import DelayEntry


def test_each_setting_and_each_kind_of_record_belongs_to_one_kind_of_state():
    kinds = {*get_args(Record), *get_args(codec.Record), TransactionRecord, DelayEntry} - {ConfigRecord}
    stored = [*TOPIC_SETTINGS, *ResourceKind, *(kind.__name__ for kind in kinds)]
    assert Counter(name for one in STATE_KINDS for name in one.stored_in) == Counter(stored)


def test_what_is_left_behind_has_a_remedy_and_what_is_included_has_a_carrier():
    for method in CopyMethod:
        assert all(one.handling(method).note for one in state_kinds(method, CopyOutcome.LEFT))
        for one in state_kinds(method, CopyOutcome.INCLUDED):
            assert {needed.handling(method).outcome for needed in one.needs} == {CopyOutcome.CARRIED}, one.name


def test_the_mirror_has_a_step_for_each_kind_of_state_that_it_carries():
    sync = Sync("west", mirror_config({"bootstrap.servers": "127.0.0.1:1"}), Mock(), Mock(), Mock(), Mock())
    assert set(sync.steps) == set(state_kinds(CopyMethod.MIRROR, CopyOutcome.CARRIED))


def test_a_restore_names_each_kind_of_state_that_it_leaves():
    assert set(FINDERS) == set(state_kinds(CopyMethod.BUCKET, CopyOutcome.LEFT))
    (note,) = left_behind(Image("", subscription_configs=PersistentMap({"hooks": PersistentMap()})))
    assert note.startswith("signing secrets of push subscriptions (hooks)")
