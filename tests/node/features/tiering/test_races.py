"""Uploads and claims of a bucket notice what has changed while they waited for the store."""

import asyncio
from dataclasses import replace
from unittest.mock import patch

from quorumlog.node.features.tiering.led_log import LedLog
from tests.node.features.tiering.stage import TieringHarness, on_virtual_time
from tests.support.races import change_during


@on_virtual_time
async def test_a_node_that_is_no_longer_the_controller_claims_no_bucket():
    harness = TieringHarness()
    bucket = harness.tiering.bucket
    with change_during(bucket.store, "folders", lambda: setattr(bucket, "_is_controller", lambda: False)):
        await asyncio.sleep(3)
    assert (harness.keys(""), harness.cluster.image.bucket.is_claimed) == ([], False)


@on_virtual_time
async def test_objects_from_after_the_claim_are_not_taken_for_those_of_another_cluster():
    harness = TieringHarness()
    harness.fill(await harness.topic(), 20)
    await harness.settle()
    assert harness.keys()
    claim = harness.cluster.image.bucket
    await harness.tiering.bucket._claim(replace(claim, is_claimed=False))  # as a node that has read the claim earlier
    assert harness.cluster.image.bucket == claim


@on_virtual_time
async def test_nothing_is_uploaded_to_a_bucket_that_was_lost_during_the_round():
    harness = TieringHarness()
    bucket = harness.tiering.bucket
    partition = await harness.topic()
    await harness.settle(3)
    before = harness.keys()
    with patch.object(bucket, "_check"), change_during(LedLog, "_trim", lambda: setattr(bucket, "_seen", None)):
        harness.fill(partition, 20)
        await harness.settle()
    assert harness.keys() == before
