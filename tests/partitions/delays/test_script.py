"""A golden-script test of delayed records.

After a change of behaviour, run it with UPDATE_SCRIPTS=1 to rewrite the trace, and review the diff.
"""

import os
from pathlib import Path

from tests.partitions.delays.stage import DelaysHarness, record

SCRIPT = Path(__file__).with_name("script.txt")


def record_of(word):
    """Parse a script token into a record: `a` is plain, `a+5` has id a and a 5 ms delay, and `-a` cancels id a."""
    name, _, delay_ms = word.partition("+")
    if name.startswith("-"):
        return record(b"", deliver_cancel=name[1:])
    return record(name.encode(), **({"deliver_after_ms": delay_ms, "deliver_id": name} if delay_ms else {}))


def play(stage, words):
    match words:
        case ["send", *records]:
            yield f"answered with offset {stage.send(list(map(record_of, records)))}"
        case ["in", producer, "send", *records]:
            yield f"answered with offset {stage.send(list(map(record_of, records)), transaction=int(producer))}"
        case ["commit" | "abort" as outcome, producer]:
            stage.end(int(producer), commit=outcome == "commit")
        case ["wait", ms]:
            stage.now_ms += int(ms)
            stage.run()
        case ["delete", "records"]:
            stage.delete_records()
        case ["lose", "the", "last", "batch"]:
            stage.lose_last_batch()
        case ["power", "fails"]:
            stage.restart(power=True)
        case _:
            raise ValueError(words)


def traced(text):
    commands, stage, trace = text.partition("----\n")[0], DelaysHarness(), []
    for line in commands.splitlines():
        if line and not line.startswith("#"):
            start = stage.partition.log_end_offset
            output = list(play(stage, line.split()))
            trace += [f"> {line}", *stage.described(start), *output, f"waiting: {stage.waiting()}"]
    return f"{commands}----\n" + "\n".join(trace) + "\n"


def test_delayed_records_match_the_golden_script():
    written = SCRIPT.read_text()
    if os.environ.get("UPDATE_SCRIPTS"):
        SCRIPT.write_text(written := traced(written))
    assert traced(written) == written
