"""Script-driven tests of share groups. Each script line has a command, and after `=>` its expected result.

The first paragraph has the settings of the group. `produce` takes a number of records, or their keys. A range is FIRST-LAST, and
`#` is followed by its delivery count. `offsets` returns start offset and lag. `letters` returns offset and delivery count.
`replay` takes the number of the replay, and a range. The member `worker` is quorumlog's own client, which `sends` an
acknowledgment with one of its details.
"""

import asyncio
from pathlib import Path

import pytest

from quorumlog.wire.codes import ApiKey
from quorumlog.wire.errors import ErrorCode
from quorumlog.wire.interventions import OPERATOR, PURGER, replay_member_id
from quorumlog.wire.workers import WORKER_PREFIX
from tests.fakes.virtual_time import run

from .interventions import intervene, perform_as
from .stage import LETTERS, queue_with

SCRIPTS = sorted((Path(__file__).parent / "scripts").glob("*.txt"))


async def perform(queue, members, words):
    match words:
        case ["produce", count] if count.isdigit():
            await queue.produce(int(count))
        case ["produce", *keys]:
            await queue.produce([None if key == "-" else key.encode() for key in keys])
        case ["wait", seconds]:
            await asyncio.sleep(float(seconds))
        case ["failover"]:
            queue.fail_over()
        case ["delete-records", offset]:
            topics = [{"name": "jobs", "partitions": [{"partition_index": 0, "offset": int(offset)}]}]
            await queue.ask(ApiKey.DELETE_RECORDS, 2, {"topics": topics, "timeout_ms": 1_000})
        case ["set", name, value]:
            return await queue.configure({name: value}) or ""
        case ["reset", offset]:
            return ErrorCode(await queue.reset(int(offset))).name
        case ["offsets"]:
            return "{} {}".format(*(await queue.offsets())[0])
        case ["letters"]:
            await asyncio.sleep(0.1)
            headers = [dict(record.headers) for record in queue.records("dlq.jobs")]
            return " ".join(f"{int(one['__dlq.errors.offset'])}#{int(one['__dlq.errors.delivery.count'])}" for one in headers)
        case ["operator", *rest]:
            return await intervene(queue, OPERATOR, rest)
        case ["purge", offsets]:
            return await intervene(queue, PURGER, ["accept", offsets])
        case ["replay", number, offsets]:
            return await intervene(queue, replay_member_id(int(number)), ["release", offsets])
        case [name, *rest]:
            if name not in members:
                members[name] = await queue.member(f"{WORKER_PREFIX}1" if name == "worker" else name)
            return await perform_as(members[name], rest)
    return ""


@pytest.mark.slow
@pytest.mark.parametrize("script", SCRIPTS, ids=lambda path: path.stem)
def test_each_script_command_returns_its_expected_result(script):
    head, _, body = script.read_text().partition("\n\n")
    settings = dict(line.split("=") for line in head.splitlines() if not line.startswith("#"))
    expected = [" ".join(line.split()) for line in body.splitlines() if line and not line.startswith("#")]
    trace = []

    async def main():
        async with queue_with(LETTERS | settings) as queue:
            members = {}
            for command in [line.partition("=>")[0].strip() for line in expected]:
                result = await perform(queue, members, command.split())
                trace.append(f"{command} => {result}" if result else command)

    run(main())
    assert trace == expected
