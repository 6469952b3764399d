"""Tests of the UpdateFeatures handler, which can change only `quorumlog.version`."""

from quorumlog.metadata.levels import FEATURE, FIRST, SUPPORTED
from quorumlog.node.handlers.api_versions import features_of
from quorumlog.wire.errors import ErrorCode
from tests.fakes.virtual_time import run
from tests.node.handlers.feature_updates import AGREED, SAFE_DOWNGRADE, update
from tests.node.handlers.stage import NodeHarness


def levels(stage: NodeHarness) -> dict[str, int]:
    return {one.name: one.level for one in features_of(stage.node.services.image)}


def test_update_features_changes_the_cluster_level() -> None:
    """UpdateFeatures lowers and raises the cluster's level, but not in a dry run or if any feature is invalid."""

    async def main() -> None:
        stage = NodeHarness()
        await stage.start()
        newest = levels(stage)
        assert newest[FEATURE] == SUPPORTED.most
        assert (await update(stage, (FEATURE, FIRST)))[0] == ErrorCode.invalid_update_version
        assert await update(stage, (FEATURE, FIRST), kind=SAFE_DOWNGRADE, validate_only=True) == AGREED
        code, message = await update(stage, (FEATURE, FIRST), ("group.version", 0), kind=SAFE_DOWNGRADE)
        assert code == ErrorCode.invalid_update_version and "group.version has level 1 in this version" in message
        assert "no feature 'made.up'" in (await update(stage, ("made.up", 1)))[1]
        assert levels(stage) == newest
        assert await update(stage, (FEATURE, FIRST), kind=SAFE_DOWNGRADE) == AGREED
        assert levels(stage) == newest | {FEATURE: FIRST, "share.version": 0, "streams.version": 0}
        assert await update(stage, (FEATURE, SUPPORTED.most), ("group.version", 1)) == AGREED
        assert levels(stage) == newest
        assert stage.node.quorum.status().snapshot_index > 0, "an older version could start with it"
        await stage.node.stop()
        assert stage.fatal == []

    run(main())
