"""Compare the schema registry with reference implementations, on random schemas or on real schema files.

python -m tests.registry                    fresh seeds for each oracle
python -m tests.registry --only json --seeds 100..200
python -m tests.registry DIRECTORY...       each .proto and .json file. Imports are searched in all the directories
"""

import argparse
import json
import random
import re
import sys
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from quorumlog.registry.json_schema.schema import JsonSchema
from tests.registry import oracle_avro, oracle_json, oracle_patterns, oracle_protobuf

ORACLES = {"protobuf": oracle_protobuf, "json": oracle_json, "patterns": oracle_patterns, "avro": oracle_avro}
IMPORT = re.compile(r'^\s*import\s+(?:\w+\s+)?"([^"]+)"', re.MULTILINE)
FRESH_SEEDS = 2_000
FAILED = "FAILED"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directories", nargs="*", type=Path)
    parser.add_argument("--only", choices=ORACLES)
    parser.add_argument("--seeds", metavar="FIRST..LAST")
    options = parser.parse_args()
    if options.directories:
        return trial(options.directories)
    start = random.randrange(1 << 30)
    first, last = map(int, options.seeds.split("..")) if options.seeds else (start, start + FRESH_SEEDS - 1)
    for name in [options.only] if options.only else ORACLES:
        print(f"{name}, seeds {first}..{last}:", dict(ORACLES[name].run(range(first, last + 1))), flush=True)
    return 0


def trial(directories: Sequence[Path]) -> int:
    counts = Counter[str]()
    for directory in directories:
        for path in sorted(path for path in directory.rglob("*") if path.suffix in (".proto", ".json")):
            try:
                verdict = (
                    _json(path) if path.suffix == ".json" else _protobuf(path.relative_to(directory).as_posix(), directories)
                )
            except Exception as error:
                verdict = f"{FAILED}: {type(error).__name__}: {str(error)[:500]}"
            if verdict != "passed":
                print(f"{path}: {verdict}", flush=True)
            counts[verdict.partition(":")[0]] += 1
    print(dict(counts))
    return 1 if counts[FAILED] or not counts["passed"] else 0


def _protobuf(name: str, directories: Sequence[Path]) -> str:
    texts, left = {}, [name]
    for imported in left:
        path = next((directory / imported for directory in directories if (directory / imported).is_file()), None)
        if path is not None and imported not in texts:
            texts[imported] = path.read_text()
            left += IMPORT.findall(texts[imported])
    return "passed" if oracle_protobuf.compare_with_protoc(name, texts) else "refused by protoc"


def _json(path: Path) -> str:
    """Check a JSON Schema file together with the sibling files that it references, and return the result as text."""
    texts, left = {}, [path.name]
    for name in left:
        other = path.parent / f"{name.rpartition('/')[2].removesuffix('.json')}.json"
        if name not in texts and other.is_file():
            texts[name] = other.read_text(encoding="utf-8-sig")
            left += re.findall(r'"\$ref"\s*:\s*"([^"#]+)', texts[name])
    text = texts.pop(path.name)
    try:
        JsonSchema(text, texts.items()).check_new()
    except ValueError as error:
        return f"not registered: {error}"
    oracle_json.check_itself(json.loads(text), texts.items())
    return "passed"


if __name__ == "__main__":
    sys.exit(main())
