"""A Quix Streams application that totals order lines by product: `python program.py NAME=VALUE...`.

It runs in its own interpreter. Quix Streams is not a dependency of this project, and this file imports nothing from the project.
"""

import json
import sys
from typing import Any

from quixstreams import Application, State

DIGITS = 12


def parsed(value: bytes) -> dict[str, Any]:
    line: dict[str, Any] = json.loads(value[DIGITS + 1 :])
    return line | {"number": int(value[:DIGITS])}


def added(line: dict[str, Any], state: State) -> dict[str, Any]:
    lines, quantity = state.get("lines", 0) + 1, state.get("quantity", 0) + int(line["Quantity"])
    state.set("lines", lines)
    state.set("quantity", quantity)
    return {"lines": lines, "quantity": quantity, "number": line["number"]}


def main() -> None:
    options = dict(word.split("=", 1) for word in sys.argv[1:])
    application = Application(
        broker_address=options["bootstrap"],
        consumer_group=options["group"],
        state_dir=options["state"],
        processing_guarantee="exactly-once",
        auto_offset_reset="earliest",
        commit_interval=0.5,
        consumer_extra_config={"session.timeout.ms": 6000},
        # A fixed id lets a restarted instance abort the transaction that the killed one left open.
        producer_extra_config={"transactional.id": f"{options['group']}-1", "transaction.timeout.ms": 10_000},
        loglevel="INFO",
    )
    lines = application.topic(options["lines"], value_deserializer="bytes", key_deserializer="bytes")
    totals = application.topic(options["totals"], value_serializer="json", key_serializer="str")
    frame = application.dataframe(lines).apply(parsed)
    frame = frame.group_by("StockCode", name="products", key_serializer="str", key_deserializer="str")
    frame.apply(added, stateful=True).to_topic(totals)
    application.run()


if __name__ == "__main__":
    main()
