"""A simulated operator that replays a share group's rejected records, and repeats requests as a rerun command would."""

import asyncio

from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.interventions import replay_member_id
from tests.sim.invariants.shares import REJECT, RELEASE, Delivery, Replay, ShareBook

from .client import Client
from .connection import SHARE_ACKNOWLEDGE

PAUSE_S = 0.4


async def replay_rejected(client: Client, book: ShareBook, until: float) -> None:
    """Keep requesting replays of records that were rejected on their first delivery, until the time `until`.

    Every later delivery of such a record then belongs to the replay.
    """
    client.want(book.topics)
    while client.now() < until:
        await asyncio.sleep(PAUSE_S)
        rejected = [one.delivery for one in book.acknowledgments if one.kind == REJECT and one.confirmed_at is not None]
        if candidates := [one for one in rejected if one.count == 1 and not book.is_replayed(one)]:
            delivery = client.rng.choice(candidates[-3:])
            replay = book.replays.setdefault((delivery.key, delivery.offset), Replay(delivery, client.now()))
            if await _request(client, book.group, delivery):
                replay.is_confirmed = True
            else:
                client.refresh()
    await client.close()


async def _request(client: Client, group: str, delivery: Delivery) -> bool:
    if (leader := client.leader(*delivery.key)) is None:
        return False
    batch = {"first_offset": delivery.offset, "last_offset": delivery.offset, "acknowledge_types": [RELEASE]}
    partition = {"partition_index": delivery.key[1], "acknowledgement_batches": [batch]}
    body = {"group_id": group, "member_id": replay_member_id(1), "share_session_epoch": -1}
    body["topics"] = [{"topic_id": client.topics[delivery.key[0]].topic_id, "partitions": [partition]}]
    try:
        answer = await (await client.reach(leader.node_id)).ask(SHARE_ACKNOWLEDGE, body)
    except ConnectionError:
        return False
    return not answer.error_code and answer.responses[0].partitions[0].error_code == ErrorCode.none
