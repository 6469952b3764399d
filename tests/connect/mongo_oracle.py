"""A randomized CDC test for MongoDB, with writes while the capture streams, copies or is stopped. Needs `mongod`.

python -m tests.connect.mongo_oracle --count 300

Each topic must end with the documents that `find` has, with their fields in order and their types.
"""

import json
import random
import uuid
from collections import Counter
from contextlib import suppress
from unittest.mock import patch

from bson import Binary, Code, DatetimeMS, Decimal128, Int64, MaxKey, MinKey, ObjectId, Regex, Timestamp, json_util
from bson.raw_bson import RawBSONDocument
from pymongo.errors import OperationFailure, WriteError

from quorumlog.connect.cdc import change_capture
from quorumlog.connect.cdc.mongodb.connection import RAW
from quorumlog.connect.cdc.mongodb.documents import STRICT
from tests.connect.cdc_oracle import Trial, main
from tests.support.databases import mongo_server

NAMES = ("a", "bü.cher")
NUMBERS = (int, float, Int64, lambda number: Decimal128(f"{number}.0"))
ODD_IDS = [None, True, "", "a", "B", "é\0", 0.5, Decimal128("0.50"), Decimal128("0.1"), Decimal128("0.10"), -0.0, 2.0**70]
ODD_IDS += [float("inf"), float("nan"), Int64(2**63 - 1), DatetimeMS(-(2**62)), DatetimeMS(5), Timestamp(1, 2), b"\xff"]
ODD_IDS += [ObjectId(b"123456789012"), Binary.from_uuid(uuid.UUID(int=7)), MinKey(), MaxKey(), {}, {"$ref": "a", "$id": 1}]
LEAVES = [*ODD_IDS, Regex("a.", "imsx"), Code("f()"), Code("g()", {"a": 1}), Binary(b"x", 128), Binary(b"x", 2), 5e-324, '😀"\\']
LEAVES += [{"z": 1, "$id": 2, "$ref": "shelves", "$db": None}, {"$ref": 1}, {"a.b": 1, "": 2}]


class Application:
    """A workload that runs random writes, transactions and collection replacements in MongoDB."""

    def __init__(self, rng, client):
        self._rng, self._client, self.database, self.accepted = rng, client, client.captured, Counter()
        client.drop_database("captured")
        for name in NAMES:
            self._create(name)

    def _create(self, name):
        options = self._rng.choice([{}, {"collation": {"locale": "en", "strength": 2}}])
        self.database.create_collection(name, changeStreamPreAndPostImages={"enabled": self._rng.random() < 0.5}, **options)
        with suppress(OperationFailure):  # duplicates
            documents = [self._document() for _ in range(self._rng.choice([1, 200, 400]))]
            self.database[name].insert_many(documents, ordered=False)

    def _id(self):
        number = self._rng.choice(NUMBERS)(self._rng.randrange(self._rng.choice([9, 300])))
        return self._rng.choice([number, number, number, {"n": number, "a": [number]}, self._rng.choice(ODD_IDS)])

    def _value(self, depth=0):
        if depth < 2 and self._rng.random() < 0.3:
            values = [self._value(depth + 1) for _ in range(self._rng.randint(0, 3))]
            return self._rng.choice([values, dict(zip("zya", values, strict=False))])
        return self._rng.choice(LEAVES)

    def _document(self):
        return {"_id": self._id(), **{name: self._value() for name in self._rng.sample("abcd", self._rng.randint(0, 4))}}

    def step(self):
        steps = [self.change] * 9 + [self.transaction] * 2 + [self.swap]
        step = self._rng.choice(steps)
        with suppress(OperationFailure, WriteError):
            step(self.database[self._rng.choice(NAMES)])
            self.accepted[step.__name__] += 1

    def change(self, collection, **options):
        document, by_type = (
            self._document(),
            {self._rng.choice("abcd"): {"$type": self._rng.choice(["array", "string", "double"])}},
        )
        by_id = {"_id": {"$eq": document["_id"]}}
        update = self._rng.choice([{"$set": {"e": self._value()}}, {"$unset": {"b": 1}}, [{"$set": {"c": [1, 2]}}]])
        self._rng.choice(
            [
                lambda: collection.replace_one(by_id, document, upsert=True, **options),
                lambda: collection.update_one(by_id, update, **options),
                lambda: collection.update_many(by_type, update, **options),
                lambda: collection.delete_one(by_id, **options),
                lambda: collection.delete_many(by_type, **options),
            ]
        )()

    def transaction(self, collection):
        with self._client.start_session() as session:
            session.start_transaction()
            for _ in range(4):
                self.change(collection, session=session)
            self._rng.choice([session.commit_transaction, session.commit_transaction, session.abort_transaction])()

    def swap(self, collection):
        self.database.new.drop()
        match self._rng.randrange(3):
            case 0:
                collection.drop()
                self._create(collection.name)
            case 1:
                self._create("new")
                self.database.new.rename(collection.name, dropTarget=True)
            case 2:
                collection.aggregate([{"$limit": 120}, {"$out": collection.name}])


def plain(value):
    """Convert raw BSON to dicts and lists, avoiding the driver's DBRef type, which would reorder fields."""
    if isinstance(value, RawBSONDocument):
        return {name: plain(item) for name, item in value.items()}
    return [plain(item) for item in value] if isinstance(value, list) else value


def run_seed(server, seed):
    rng = random.Random(seed)
    form, tables = rng.choice(["json", "avro"]), [f"captured.{name}" for name in NAMES]
    with (
        server.connect(w="majority", datetime_conversion="DATETIME_AUTO") as client,
        patch.multiple(change_capture, COPIED_MAX=100, CHANGES_MAX=20, POLL_S=0.005),
    ):
        application, trial = Application(rng, client), Trial(server.url, tables, format=form)
        trial.cluster.after_commit = lambda: rng.random() < 0.3 and application.step()
        for _ in range(rng.randint(2, 6)):
            trial.attempt(commits=rng.choice([1, 2, 2, 3, 5, 9]))
            for _ in range(rng.randint(0, 15)):
                application.step()
        trial.cluster.after_commit = lambda: None
        trial.catch_up()
        for name, full_name in zip(NAMES, tables, strict=True):
            documents = {}
            for record in (published for published in trial.records(full_name) if published.value):
                event = trial.decode(record.value)
                documents = {} if event["op"] == "t" else documents
                documents[record.key] = event["after"]
            actual = Counter(json.dumps(json.loads(text)) for text in documents.values() if text)
            stored = application.database[name].with_options(codec_options=RAW).find()
            expected = Counter(json_util.dumps(plain(document), json_options=STRICT) for document in stored)
            assert actual == expected, (
                f"seed {seed}, {name}: extra {[*actual - expected][:2]}, missing {[*expected - actual][:2]}"
            )
    return application.accepted


def run_seeds(seeds, _options):
    with mongo_server() as server:
        print(dict(sum((run_seed(server, seed) for seed in seeds), Counter())))


if __name__ == "__main__":
    main(__doc__, run_seeds)
