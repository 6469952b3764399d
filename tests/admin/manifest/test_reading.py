"""Tests that a manifest is read as it is written, and that each mistake is refused with its file and line."""

import re

import pytest
import yaml
from jsonschema import Draft7Validator

from quorumlog.admin import InvalidInput
from quorumlog.admin.acls import Acl, Operation, PatternType, Permission, ResourceType
from quorumlog.admin.manifest import read_manifest
from quorumlog.admin.manifest.json_schema import json_schema
from quorumlog.admin.manifest.model import QueueOptions
from quorumlog.admin.manifest.reading import access, file, schemas, topics
from quorumlog.admin.manifest.settings import MANAGED, value_text
from tests.admin.manifest.shop import SHOP, write, write_shop

EDITOR = Draft7Validator(json_schema())
# The text, and a part of the message for its line 2. An editor finds these mistakes, too.
OF_SHAPE = [
    ("topics:\ntopcs:", "did you mean 'topics'?"),
    ("claims:\ntopics: [orders]", "topics must be a mapping"),
    ("topics:\nacls: {user: ann}", "acls must be a list"),
    ("topics:\n  t: {partition: 3}", "did you mean 'partitions'?"),
    ("topics:\n  t: {partitions: 0}", "a whole number from 1"),
    ("topics:\n  t: {partitions: 1e3}", "'1e3'; expected a whole number"),
    ("topics:\n  t: {partitions: }", "partitions has no value"),
    ("topics:\n  t: {replication_factor: 40000}", "from 1 to 32767"),
    ("topics:\n  t: {settings: {retention.mss: 1d}}", "did you mean 'retention.ms'?"),
    ("topics:\n  t: {settings: {retention.ms: 1 week}}", "or a value such as 7d"),
    ("topics:\n  t: {settings: {retention.ms: 1e3}}", "retention.ms is '1e3'"),
    ("topics:\n  t: {settings: {segment.bytes: 5}}", "from 1048576"),
    ("topics:\n  t: {settings: {cleanup.policy: keep}}", "expected compact, delete"),
    ("topics:\n  t: {settings: {quorumlog.growth: x}}", "a file cannot set it"),
    ("topics:\n  a b:", "invalid topic name"),
    ("topics:\n  __consumer_offsets:", "reserved"),
    ("queues:\n  _schemas:", "reserved"),
    ("queues:\n  q: {job_timeout: 30}", "no duration"),
    ("queues:\n  q: {ordered: 1}", "expected true or false"),
    ("claims:\n- a*b", "one * at its end"),
    ("acls:\n- {user: ann, resource: cluster}", "either `allow` or `deny`"),
    ("acls:\n- {user: ann, allow: alter, deny: alter, resource: cluster}", "either `allow` or `deny`"),
    ("acls:\n- {user: ann, allow: [], resource: cluster}", "allow is empty"),
    ("acls:\n- {user: ann, allow: raed, resource: 'topic:t'}", "did you mean 'read'?"),
    ("acls:\n- {user: ann, allow: read, resource: orders}", "TYPE:NAME"),
    ("acls:\n- {user: ann, password: secret}", "no key 'password'"),
    ("quotas:\n- {producer_byte_rate: 1MB}", "a quota needs `user`"),
    ("quotas:\n- {user: ann}", "one or more of these limits"),
    ("quotas:\n- {user: ann, request_percentage: nan}", "finite number above 0"),
    ("schemas:\n  s: {type: AVRO}", "either `file` or `text`"),
    ("schemas:\n  s: {text: '\"int\"', compatibility: SOME}", "allowed are BACKWARD"),
]
OF_MEANING = [
    ("topics:\n  t: {partitions: 010}", "octal"),
    ("topics:\n  t: {partitions: 0x10}", "expected a whole number"),
    ("topics:\n  t: {partitions: 1_0}", "expected a whole number"),
    ("topics:\n  t: {settings: {retention.ms: 1:30}}", "retention.ms is '1:30'"),
    ("topics:\n  t: {settings: {preallocate: no}}", "expected true or false"),
    ("queues:\n  q: {ordered: yes}", "expected true or false"),
    ("queues:\n  q: {retention: 0s}", "above 0"),
    ("topics:\ntopics:", "'topics' is already in line 1"),
    ("topics: {a.b: ,\n  a_b: }", "differs only in '.' and '_' from topic 'a.b' in line 1"),
    ("queues: {q: }\ntopics: {q: }", "has the same name as queue 'q'"),
    ("queues: {q: }\ntopics: {dlq.q: }", "the dead-letter topic of queue 'q'"),
    ("acls:\n- {user: ann, allow: read, resource: 'topic:shop.*'}", "with `prefix: true`"),
    ("acls:\n- {user: ann, allow: write, resource: 'group:g'}", "write has no meaning for a group"),
    ("acls:\n- {user: “ann”, allow: read, resource: 'topic:t'}", "typographic quotation marks"),
    ("acls:\n- {user: ann, allow: read, resource: 'topic:t', host: 10.0.0.0/8, as_written: true}", "not a range"),
    ("acls:\n- {user: ':ann', allow: read, resource: 'topic:t', as_written: true}", "is not TYPE:NAME"),
    ("acls:\n- user: ${USER}", "a variable, which is not replaced"),
    ("topics:\n  t: {partitions:\xa03}", "an invisible character"),
    ("#\n```yaml\ntopics:", "the fence of Markdown"),
    ("acls:\n- user: *", 'quotation marks: "*"'),
    ("quotas:\n- {user: '*', producer_byte_rate: 1MB}", "`user_default: true` means each one"),
    ("quotas:\n- {user: ann, connection_creation_rate: 5}", "and no others"),
    ("quotas: [{user: ann, request_percentage: 1},\n {user: 'User:ann', request_percentage: 2}]", "already in line 1"),
    ("schemas:\n  s: {file: missing.avsc}", "cannot read"),
    ("schemas:\n  s: {file: .}", "no regular file"),
    ("schemas:\n  s: {text: '{'}", "not valid Avro"),
    ("schemas: {z: {text: x},\n  a: {text: x, references: {b: b}}, b: {text: x, references: {a: a}}}", "use each other"),
    ("topics:\n\tt:", "not with tabs"),
    ("topics:\n  t: !!python/object:os.system {}", "tags such as"),
    ("topics:\n  t: &a {settings: *a}", "no anchor &a"),
    ("topics:\n  t: \x1b[2J", "the character '\\x1b'"),
    ("topics:\n---\nqueues:", "a second document"),
    ("topics:\n  t: " + "[" * 100, "nested more than 20 deep"),
]


def refusal(path):
    with pytest.raises(InvalidInput) as raised:
        read_manifest(path)
    return raised.value


def test_each_kind_of_entry_is_read(tmp_path):
    manifest = read_manifest(write_shop(tmp_path))
    orders = manifest.topics["shop.orders"]
    assert (orders.line, orders.partitions, orders.replication_factor) == (3, 2, 3)
    assert orders.settings == {"retention.ms": "2592000000", "min.insync.replicas": "2"}
    assert manifest.topics["shop.prices"].settings["cleanup.policy"] == "compact,delete"
    assert manifest.queues["shop.images"].options == QueueOptions(job_timeout_ms=120_000, attempts=5, has_delays=False)
    reading = Acl(ResourceType.TOPIC, PatternType.PREFIXED, "shop.", "User:billing", "*", Operation.READ, Permission.ALLOW)
    assert manifest.acls[reading] == 14 and len(manifest.acls) == 3
    assert manifest.quotas[("user", "shop.web"),].limits == {"producer_byte_rate": 10_000_000, "request_percentage": 12.5}
    assert manifest.schemas["shop.orders-value"].file.references == {"shop.Money": "shop.money"}
    assert list(manifest.schemas).index("shop.money") < list(manifest.schemas).index("shop.orders-value")


@pytest.mark.parametrize(("text", "message"), OF_SHAPE + OF_MEANING, ids=lambda text: ascii(text[:50]))
def test_a_mistake_is_named_with_its_file_and_line(tmp_path, text, message):
    path = write(tmp_path, text)
    assert re.match(rf"{re.escape(str(path))}, line 2: .*{re.escape(message)}", str(refusal(path)))


def test_the_mistakes_of_all_entries_are_reported_in_the_order_of_their_lines(tmp_path):
    error = refusal(write(tmp_path, "queues:\n  q: {attempts: x}\ntopics:\n" + "".join(f"  t{n}: 1\n" for n in range(30))))
    assert "line 2" in str(error) and "line 4" in error.details[0] and error.details[-1] == "and 10 more"


def test_names_stay_as_they_are_written(tmp_path):
    text = "topics: {no: , 010: , 1e3: , null: , 2024-01-01: }\nquotas: [{user: 007, client_id: off, request_percentage: 1}]"
    manifest = read_manifest(write(tmp_path, text))
    assert list(manifest.topics) == ["no", "010", "1e3", "null", "2024-01-01"]
    assert list(manifest.quotas) == [(("user", "007"), ("client-id", "off"))]


def test_anchors_share_settings(tmp_path):
    text = "topics:\n  a: &usual {partitions: 3, replication_factor: 2}\n  b: {partitions: 6, <<: *usual}\n  c: *usual"
    found = [
        (topic.line, topic.partitions, topic.replication_factor) for topic in read_manifest(write(tmp_path, text)).topics.values()
    ]
    assert found == [(2, 3, 2), (3, 6, 2), (4, 3, 2)]


def test_an_alias_bomb_a_huge_file_and_an_empty_one_are_refused(tmp_path):
    bomb = "a0: &a0 [x]\n" + "".join(f"a{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 30))
    assert "too large when its aliases are expanded" in str(refusal(write(tmp_path, bomb)))
    assert "is too large" in str(refusal(write(tmp_path, "#" * (file.FILE_BYTES_MAX + 1))))
    assert "the file is empty" in str(refusal(write(tmp_path, "# nothing\n")))


def test_a_file_from_windows_is_read(tmp_path):
    path = write_shop(tmp_path)
    expected = read_manifest(path)
    path.write_bytes(f"{SHOP}---\n".replace("\n", "\r\n").encode("utf-8-sig"))
    assert read_manifest(path) == expected


# --- the JSON Schema


def test_the_json_schema_accepts_what_the_reader_accepts(tmp_path):
    Draft7Validator.check_schema(json_schema())
    defaults = {name: value_text(name, definition.default) for name, definition in MANAGED.items()}
    for text in (SHOP, "topics:\nacls:\nqueues: {q: , r: {retention: -1}}", yaml.dump({"topics": {"t": {"settings": defaults}}})):
        read_manifest(write_shop(tmp_path, text))
        EDITOR.validate(yaml.safe_load(text))


@pytest.mark.parametrize("text", [text for text, _ in OF_SHAPE])
def test_the_json_schema_refuses_a_wrong_shape(text):
    assert not EDITOR.is_valid(yaml.safe_load(text))


def test_the_json_schema_has_the_keys_of_the_reader():
    sections = json_schema()["properties"]
    assert tuple(sections) == file.SECTIONS
    keys = {"topics": topics.TOPIC_KEYS, "queues": topics.QUEUE_KEYS, "schemas": schemas.SCHEMA_KEYS}
    for section, expected in (keys | {"acls": access.ACL_KEYS, "quotas": access.QUOTA_KEYS}).items():
        entry = sections[section].get("items") or sections[section]["additionalProperties"]
        assert set(entry["properties"]) == set(expected), section
