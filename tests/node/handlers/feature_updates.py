"""Sends UpdateFeatures requests to a node."""

from typing import Any

from quorumlog.wire.errors import ErrorCode
from tests.node.handlers.stage import NodeHarness

UPDATE_FEATURES = 57
UPGRADE, SAFE_DOWNGRADE = 1, 2
AGREED = ErrorCode.none, None


async def update(
    stage: NodeHarness, *updates: tuple[str, int], kind: int = UPGRADE, validate_only: bool = False
) -> tuple[int, Any]:
    wanted = [{"feature": name, "max_version_level": level, "upgrade_type": kind} for name, level in updates]
    body = {"timeout_ms": 1000, "feature_updates": wanted, "validate_only": validate_only}
    answer: dict[str, Any] = await stage.ask(UPDATE_FEATURES, 2, body)
    return answer["error_code"], answer["error_message"]
