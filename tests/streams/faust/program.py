"""A Faust application that totals order lines by product: `python program.py NAME=VALUE...`.

Faust is not a dependency of this project, and this file imports nothing from the project.
"""

import json
import sys
from typing import Any

import faust

DIGITS = 12


def added(total: dict[str, Any], line: dict[str, Any]) -> dict[str, Any]:
    """Return `total` with the order line added, unless the line has been counted already.

    Faust repeats lines after a failure, so a total stores its last offset from each input partition.
    """
    if line["offset"] <= total["offsets"].get(line["partition"], -1):
        return total
    offsets = total["offsets"] | {line["partition"]: line["offset"]}
    return {"lines": total["lines"] + 1, "quantity": total["quantity"] + int(line["Quantity"]), "offsets": offsets}


def main() -> None:
    given = dict(word.split("=", 1) for word in sys.argv[1:])
    app = faust.App(
        given["group"],
        broker=[f"kafka://{address}" for address in given["bootstrap"].split(",")],
        datadir=given["state"],
        processing_guarantee="at_least_once",
        topic_partitions=4,
        topic_replication_factor=3,
        broker_session_timeout=6,
        broker_heartbeat_interval=1,
        web_enabled=False,
    )
    lines = app.topic(given["lines"], key_serializer="raw", value_serializer="raw")
    totals = app.topic(given["totals"], key_serializer="raw", value_serializer="json")
    by_product = app.topic(f"{given['group']}-products", key_serializer="raw", value_serializer="json", internal=True)
    table = app.Table("totals", default=lambda: {"lines": 0, "quantity": 0, "offsets": {}})

    async def repartition(stream: Any) -> None:
        async for event in stream.events():
            line = json.loads(event.value[DIGITS + 1 :])
            origin = {"partition": str(event.message.partition), "offset": event.message.offset}
            await by_product.send(key=line["StockCode"], value=line | origin)

    async def count(stream: Any) -> None:
        async for line in stream:
            product = line["StockCode"]
            table[product] = added(table[product], line)
            await totals.send(key=product, value=table[product])

    app.agent(lines, name="repartition")(repartition)
    app.agent(by_product, name="count")(count)
    faust.Worker(app, loglevel="info", loop=app.loop).execute_from_commandline()


if __name__ == "__main__":
    main()
