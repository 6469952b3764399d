"""Tests of the UpdateFeatures handler, which can change only `quorumlog.version`."""

from unittest.mock import patch

from quorumlog.metadata import brokers
from quorumlog.node.handlers.api_versions import features_of
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.levels import FEATURE, SUPPORTED, Levels
from tests.fakes.virtual_time import run
from tests.node.handlers.feature_updates import AGREED, SAFE_DOWNGRADE, update
from tests.node.handlers.stage import NodeHarness

NEXT = SUPPORTED.most + 1


def levels(stage: NodeHarness) -> dict[str, int]:
    return {one.name: one.level for one in features_of(stage.node.services.image)}


def test_update_features_raises_the_cluster_level() -> None:
    """UpdateFeatures raises the cluster's level, but not in a dry run or if any feature is invalid. It never lowers it."""

    async def main() -> None:
        stage = NodeHarness(levels=Levels(SUPPORTED.most, NEXT))
        with patch.object(brokers, "FIRST_BROKER_EPOCH", -1):  # as if the last release had begun the cluster
            await stage.start()
        today = levels(stage)
        assert today[FEATURE] == SUPPORTED.most

        assert await update(stage, (FEATURE, NEXT), validate_only=True) == AGREED
        assert "a downgrade cannot raise" in (await update(stage, (FEATURE, NEXT), kind=SAFE_DOWNGRADE))[1]
        code, message = await update(stage, (FEATURE, NEXT), ("group.version", 0))
        assert code == ErrorCode.invalid_update_version and "group.version has level 1 in this version" in message
        assert "no feature 'made.up'" in (await update(stage, ("made.up", 1)))[1]
        assert levels(stage) == today

        assert await update(stage, (FEATURE, NEXT), ("group.version", 1)) == AGREED
        assert "a level never falls" in (await update(stage, (FEATURE, SUPPORTED.most), kind=SAFE_DOWNGRADE))[1]
        assert levels(stage) == today | {FEATURE: NEXT}
        await stage.node.stop()
        assert stage.fatal == []

    run(main())
