"""Performs the acknowledgements of a script as a member of a share group or as an operator."""

from quorumlog.wire.errors import ErrorCode

KINDS = ("gap", "accept", "release", "reject", "renew")


async def intervene(queue, name, words):
    operator = await queue.member(name, joins=False)
    operator.epoch = -1
    return await perform_as(operator, words)


async def perform_as(member, words):
    match words:
        case ["fetch", *limit]:
            fields = {"max_records": int(limit[0]), "share_acquire_mode": int(limit[1:] == ["exactly"])} if limit else {}
            return " ".join(f"{first}-{last}#{count}" for first, last, count in await member.fetch(**fields))
        case ["sends", kind, offset, detail, number]:
            await member.fetch([(int(offset), int(offset), KINDS.index(kind))], details={detail: int(number)}, max_records=0)
        case ["disconnect"]:
            member.disconnect()
            member.epoch = 0
        case ["reopen"]:
            member.epoch = 0
        case ["uses", software]:
            member.client.software = software, "1"
        case ["leave"]:
            await member.heartbeat(-1)
        case [kind, *ranges]:
            acknowledgments = [(int(one.split("-")[0]), int(one.split("-")[-1]), KINDS.index(kind)) for one in ranges]
            code = await member.acknowledge(*acknowledgments, is_renew_ack=kind == "renew")
            return ErrorCode(code).name if code else ""
    return ""
