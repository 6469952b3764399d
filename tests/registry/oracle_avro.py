"""A differential test of the registry's Avro parser against Avro's Java library.

The registry must accept every schema that the library accepts, and the library must read the stored text as the same schema.
"""

import base64
import json
import os
import random
import re
import subprocess
from collections import Counter
from pathlib import Path
from typing import Any

from quorumlog.registry.avro.schema import AvroSchema
from tests.clients import cache

JAVA = Path(__file__).with_name("avro_java")
TIMEOUT_S = 600
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
NAMES = ["A", "B", "C", "x.A", "x.y.B", ".C", "höhe", "名前", "_1", "a٣", "record", "map"]
ODD_NAMES = ["", "1a", "a-b", "a b", "int", "x..A", "x.1.A", "a²", "x.int", "$", "ⅷ"]
ODD = [None, True, 0, -1, 1.0, 1 << 31, "", "a", "1", [], ["a"], [1], {}, {"type": "int"}]
NUMBERS = [
    "NaN", "Infinity", "-Infinity", "+Infinity", "1.5", " 1e3 ", "1f", ".5D", "0x1p3", "nan", "inf", "1_0", 1, 0.5, 1 << 70,
]  # fmt: skip
DEFAULTS = {"null": [None], "boolean": [True], "int": [1, -(1 << 31)], "long": [1 << 40], "float": NUMBERS, "double": NUMBERS}
GAPS = ["/* { */", '// "a" é\n', "/***/", "\t", "\r\n"]


def by_java(texts: list[str]) -> list[str | None]:
    """Return each schema as Avro's Java library prints it, or None if the library rejects the schema.

    Raise LackingError if Java or the library is not available.
    """
    path = os.pathsep.join((cache.classpath(JAVA), str(cache.java_classes(JAVA))))
    lines = b"".join(base64.b64encode(text.encode()) + b"\n" for text in texts)
    done = subprocess.run(
        [cache.java(), "-cp", path, "Verdicts"], input=lines, capture_output=True, timeout=TIMEOUT_S, check=True
    )
    return [None if line == b"-" else base64.b64decode(line).decode() for line in done.stdout.splitlines()]


def run(seeds: range) -> Counter[str]:
    texts = [_AvroSchemaGenerator(random.Random(seed)).text() for seed in seeds]
    counts, faults, stored = Counter[str](), [], []
    for seed, text, written in zip(seeds, texts, by_java(texts), strict=True):
        try:
            schema = AvroSchema(text, [])
            schema.check_new()
        except ValueError as error:
            counts["invalid"] += 1
            faults += [] if written is None else [f"seed {seed}: {error}: {text}"]
            continue
        counts["valid" if written is not None else "valid only here"] += 1
        assert AvroSchema(schema.text, []).text == schema.text, f"seed {seed}: {text}"
        stored += [] if written is None else [(seed, text, schema.text, written)]
    for (seed, text, _, written), again in zip(stored, by_java([one[2] for one in stored]), strict=True):
        if again is None or json.loads(again) != json.loads(written):
            faults.append(f"seed {seed}: {text} is stored as {again}, not as {written}")
    assert not faults, f"{len(faults)} faults; the shortest ones:\n" + "\n".join(sorted(faults, key=len)[:20])
    return counts


class _AvroSchemaGenerator:
    """A generator of random Avro schemas, some of them invalid."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.pick = rng, rng.choice

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def text(self) -> str:
        text = json.dumps(self.type(0), ensure_ascii=self.chance(0.5))
        if self.chance(0.3):
            text = re.sub(r"^|(?<=[\"\]}],) ", lambda _: self.pick(GAPS), text) + self.pick(["", "// end", "/* end */ "])
        return self.pick([""] * 30 + ["\ufeff"]) + text + self.pick([""] * 30 + [";", " {}"])

    def name(self) -> str:
        return self.pick(ODD_NAMES if self.chance(0.03) else NAMES)

    def type(self, depth: int) -> Any:
        kinds = ["primitive", "object", "name", "enum", "fixed"] * bool(depth) + ["record", "record", "union", "array", "map"] * (
            depth < 3
        )
        match kind := self.pick(kinds):
            case "primitive":
                return self.pick(PRIMITIVES)
            case "name":
                return self.pick([self.pick(NAMES[:4]), {"type": self.pick(NAMES[:4])}]) if self.chance(0.4) else "double"
            case "union":
                return [self.type(depth + 1) for _ in range(self.rng.randint(0, 3))]
            case "object":
                schema = {"type": self.pick(PRIMITIVES), "logicalType": self.pick(["date", "decimal", "x"]), "precision": 4}
            case "array" | "map":
                schema = {"type": kind, "items" if kind == "array" else "values": self.type(depth + 1)}
            case "enum":
                schema = self.named(kind) | {"symbols": ["A", *self.rng.sample(NAMES[6:], 2)]} | self.pick([{}, {"default": "A"}])
            case "fixed":
                schema = self.named(kind) | {"size": self.pick([0, 1, 16])}
            case _:
                fields = [self.field(depth) for _ in range(self.rng.randint(0, 3))]
                schema = self.named(self.pick(["record"] * 5 + ["error"])) | {"fields": fields}
        return self.odd(schema)

    def named(self, kind: str) -> dict:
        more = [
            {},
            {},
            {"namespace": self.pick(["x", "", "x.y", "ü", "x-y", None])},
            {"doc": "a // b"},
            {"aliases": [self.name()]},
        ]
        return {"type": kind, "name": self.name()} | self.pick(more)

    def field(self, depth: int) -> dict:
        kind = self.type(depth + 1)
        definition = {"name": self.name().rpartition(".")[2] + self.pick(["", "1", "2"]), "type": kind}
        definition |= {"default": self.default(kind)} if self.chance(0.4) else {}
        return self.odd(definition | self.pick([{}, {}, {"order": self.pick(["ignore", "DESCENDING"])}, {"aliases": ["a b"]}]))

    def default(self, kind: Any) -> Any:
        if self.chance(0.1) or kind == []:
            return self.pick(ODD)
        if isinstance(kind, list):
            return self.default(self.pick(kind))
        name = str(kind.get("type") if isinstance(kind, dict) else kind)
        if name in ("array", "map") and isinstance(kind, dict):
            inner = self.default(kind.get("items", kind.get("values")))
            return [inner] if name == "array" else {"k": inner}
        if isinstance(kind, dict) and isinstance(kind.get("fields"), list):
            fields = [member for member in kind["fields"] if isinstance(member, dict) and self.chance(0.7)]
            return {str(member.get("name")): self.default(member.get("type")) for member in fields}
        return self.pick(DEFAULTS.get(name, ["A", "\u00ff"]))

    def odd(self, made: dict) -> dict:
        keys = [*made, "doc", "namespace", "aliases", "default", "order", "name", "size", "items", "fields", "other"]
        return made | {self.pick(keys): self.pick(ODD)} if self.chance(0.15) else made
