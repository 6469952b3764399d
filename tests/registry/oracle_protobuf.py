"""A differential test of the registry's Protobuf parser against `protoc`.

The registry must accept every file that `protoc` accepts. What it stores and returns must compile to the same descriptor.
"""

import base64
import difflib
import random
import re
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress

from google.protobuf.text_format import MessageToString

from quorumlog.registry.protobuf.builtin import META, TEXTS
from quorumlog.registry.protobuf.schema import ProtobufSchema
from tests.registry.protoc import Comparer, Refused, compiled

OPTIONS = """syntax = "proto2"; package opt; import "google/protobuf/descriptor.proto"; import "google/protobuf/any.proto";
enum Level { LOW = 1; HIGH = 2; }
message Rule {
  optional string text = 1; optional bytes data = 2; optional sint64 count = 3; optional double ratio = 4;
  optional float part = 5; optional bool on = 6; optional Level level = 7; repeated Rule inner = 8;
  map<string, int32> sizes = 9; repeated uint32 list = 10;
  optional group Pair = 11 { optional int32 x = 1; } optional google.protobuf.Any any = 12; extensions 100 to 199;
}
extend Rule { optional int32 more = 100; }
""" + "".join(
    f"extend google.protobuf.{kind}Options {{ optional Rule {kind.lower()}_rule = 5000; "
    f"repeated string {kind.lower()}_note = 5001; }}"
    for kind in ("File", "Message", "Field", "Oneof", "Enum", "EnumValue", "Service", "Method", "ExtensionRange")
)
IMPORTED = {"opt/options.proto": OPTIONS}
WORDS = [
    "a", "b", "foo_bar", "fooBar", "Foo", "_x", "x", "X_x", "x_1", "a__b_", "message", "enum", "option", "optional", "map",
    "group", "stream", "returns", "to", "max", "inf", "nan", "true", "syntax", "package", "import", "public", "reserved",
    "export", "local", "rpc", "string", "opt", "shop", "Item", "ItemEntry",
]  # fmt: skip
STRINGS = [
    '""', '"a"', "'it\"s'", r'"a\"b\\"', '"a" "b"', "'a' /* c */ \"b\"", r'"\303\251"', r'"\u00e9\U0001F600"', r'"\ud83d\ude00"',
    '"é€"', r'"\x41\x7\101\0\a\?\'"', '"// /* */"', r'"\n\t\r"', r'"\303" "\251"', '"\x01\x7f"',
]  # fmt: skip
INTEGERS = ["0", "1", "010", "0x2A", "0XfF", "2147483647", "00"]
FLOATS = [
    "1.50", ".5", "5.", "1e10", "1E-7", "-0", "-0.0", "inf", "-inf", "nan", "0.1", "16777217", "1e39", "0x10",
    "0.30000000000000004",
]  # fmt: skip
DEFAULTS = {
    "string": STRINGS, "bytes": [*STRINGS, r'"\000\377\xfe"'], "bool": ["true", "false"], "float": FLOATS, "double": FLOATS,
    "int32": [*INTEGERS, "-0x80000000", "-010"], "uint64": [*INTEGERS, "18446744073709551615"],
    "sfixed64": ["-9223372036854775808"],
}  # fmt: skip
GAPS = [" ", " ", " ", "\n", "\t", "\r\n", ' /* { " */ ', " // ; é\n", "/**/", "\f"]


def compare_with_protoc(name: str, texts: Mapping[str, str]) -> bool:
    """Return whether `protoc` accepts the file, and if so assert that the registry yields the same descriptor."""
    try:
        files = compiled(name, texts)
    except Refused:
        return False
    imported = {file.name for file in files[:-1]}
    referenced = [(other, text) for other, text in texts.items() if other in imported and other != META]
    comparer = Comparer(files)
    expected = comparer.normal(files[-1].SerializeToString())

    def check(what: str, data: bytes) -> None:
        if (actual := comparer.normal(data)).SerializeToString(deterministic=True) != expected.SerializeToString(
            deterministic=True
        ):
            lines = difflib.unified_diff(
                *(MessageToString(descriptor).splitlines() for descriptor in (expected, actual)), lineterm=""
            )
            assert not (difference := "\n".join(lines)), f"{what} differs from that of protoc:\n{difference[:2000]}"

    meanings = set()
    for form, given in (("text", texts[name]), ("descriptor", base64.b64encode(files[-1].SerializeToString()).decode())):
        schema = ProtobufSchema(given, referenced)
        schema.check_new()
        stored = ProtobufSchema(schema.text, referenced)
        try:
            check(f"the stored {form}", compiled(name, {**texts, name: schema.text})[-1].SerializeToString())
        except Refused as error:
            raise AssertionError(f"protoc refuses the stored {form}: {error}") from None
        check(f"the returned descriptor of the {form}", base64.b64decode(stored.formatted("serialized")))
        assert not stored.incompatibilities(schema), "it is incompatible with itself"
        meanings |= {schema.comparison_text, stored.comparison_text}
    meanings.add(ProtobufSchema(schema.normalized_text, referenced).comparison_text)
    assert len(meanings) == 1, "its forms would be different versions"
    return True


def run(seeds: range) -> Counter[str]:
    counts = Counter[str]()
    for seed in seeds:
        text = _ProtoFileGenerator(random.Random(seed)).file()
        try:
            is_valid = compare_with_protoc("drawn.proto", {**IMPORTED, META: TEXTS[META], "drawn.proto": text})
            _check_corrupted_variants(random.Random(seed), text)
        except Exception as error:
            error.add_note(f"seed {seed}:\n{text}")
            raise
        counts["valid" if is_valid else "refused by protoc"] += 1
    return counts


def _check_corrupted_variants(rng: random.Random, text: str) -> None:
    """Corrupt the schema's text and descriptor, and check that each either parses or raises ValueError."""
    words = re.findall(r"\w+|\s+|.", text)
    words[rng.randrange(len(words))] = rng.choice([*words, "", "99999999999", "\\", '"'])
    damaged = ["".join(words)]
    with suppress(ValueError):
        data = bytearray(base64.b64decode(ProtobufSchema(text, IMPORTED.items()).formatted("serialized")))
        data[rng.randrange(len(data))] = rng.choice([0, 1, 10, 11, 46, 127, 255])
        damaged.append(base64.b64encode(data).decode())
    for variant in damaged:
        try:
            schema = ProtobufSchema(variant, IMPORTED.items())
        except ValueError:
            continue
        stored = ProtobufSchema(schema.text, IMPORTED.items())
        assert stored.comparison_text == schema.comparison_text and not stored.incompatibilities(schema), variant
        assert all(schema.former_texts()) and schema.formatted("serialized")


class _ProtoFileGenerator:
    """A generator of one random .proto file, in whose templates each `~` becomes whitespace or a comment."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.pick = rng, rng.choice
        self.syntax = self.pick(["proto2", "proto2", "proto3", "proto3", "2023", "2024"])
        self.is_edition = self.syntax.isdecimal()
        self.types = ["opt.Rule", ".google.protobuf.Timestamp"]
        self.count = 0

    def chance(self, probability: float) -> bool:
        return self.rng.random() < probability

    def name(self, stem: str) -> str:
        self.count += 1
        return self.pick(WORDS) if self.chance(0.2) else f"{stem}{self.count}"

    def file(self) -> str:
        parts = [
            f'{"edition" if self.is_edition else "syntax"}~=~"{self.syntax}"~;',
            self.pick(["", "package~shop~.~v1;", "package opt.in;"]),
        ]
        parts += [
            'import~"opt/options.proto";',
            f'import {self.pick(["", "public"])}~"google/protobuf/timestamp.proto";',
            f'import "{META}";',
        ]
        parts += ["option features.enforce_naming_style = STYLE_LEGACY;"] if self.syntax == "2024" else []
        features = ["features.message_encoding = DELIMITED", "features = { utf8_validation: NONE }"] if self.is_edition else []
        parts += self.statements("file", f"java_package~=~{self.pick(STRINGS)}", "optimize_for = CODE_SIZE", *features)
        parts += [self.pick([self.message, self.message, self.enum])(0) for _ in range(self.rng.randint(1, 3))]
        if self.chance(0.3):
            body = self.pick([";", "{}", f"{{ {' '.join(self.statements('method', 'deprecated = true'))} }}"])
            method = f"rpc~{self.name('Do')}~(~{self.pick(['', 'stream'])}~opt.Rule~)~returns~(stream~.opt.Rule)~{body}"
            parts.append(f"service~{self.name('S')}~{{~{' '.join(self.statements('service'))}~{method}~;~}}")
        if self.syntax != "proto3" and self.chance(0.3):
            parts.append(f"extend~opt.Rule~{{~{self.field(150, 0, is_extension=True)}~}}")
        return re.sub("~", lambda _: self.pick(GAPS), "~".join(parts))

    def visibility(self, depth: int) -> str:
        return self.pick(["", "export", "local"]) if self.syntax == "2024" and not depth else ""

    def message(self, depth: int) -> str:
        name, numbers = self.name("M"), iter(self.rng.sample(range(1, 30), 20))
        parts = self.statements("message", "deprecated = false", '(confluent.message_meta).tags = "A"')
        outer = [*self.types, name]
        self.types = [*outer]
        for _ in range(self.rng.randint(0, 4)):
            if depth < 2 and self.chance(0.3):
                parts.append(self.pick([self.message, self.enum])(depth + 1))
            elif self.chance(0.2):
                members = "~".join(self.field(next(numbers), depth, in_oneof=True) for _ in range(2))
                parts.append(f"oneof~{self.name('o')}~{{~{' '.join(self.statements('oneof'))}~{members}}}")
            else:
                parts.append(self.field(next(numbers), depth))
        parts += [self.reserved()] if self.chance(0.3) else []
        if self.syntax != "proto3" and self.chance(0.2):
            parts.append(f"extensions~1000,~0x7d0~to~{self.pick(['max', '3000'])}~{self.listed('extensionrange')};")
        self.types = outer
        return f"{self.visibility(depth)}~message~{name}~{{~{'~'.join(parts)}~{self.pick(['', ';'])}}}"

    def reserved(self) -> str:
        return f"reserved~{self.pick(['40,~051 to 50', '60~to~60', 'old,~older' if self.is_edition else STRINGS[4]])}~;"

    def enum(self, depth: int) -> str:
        name = self.name("E")
        is_closed = self.is_edition and self.chance(0.5)
        numbers = [
            self.pick(["0", "7"]) if is_closed or self.syntax == "proto2" else "0",
            *self.rng.sample(["010", "-1", "0x11", "-0x2"], 2),
        ]
        parts = ["option features.enum_type = CLOSED;"] * is_closed + self.statements("enum", "deprecated = true")
        parts += [f"{self.name('V')}~=~{number}~{self.listed('enumvalue', 'deprecated = true')}~;" for number in numbers]
        parts += [self.reserved(), "reserved -9 to -5, 100 to max;"] if self.chance(0.3) else []
        self.types.append(name)
        return f"{self.visibility(depth)}~enum~{name}~{{~{'~'.join(parts)}~}}"

    def field(self, number: int, depth: int, *, in_oneof: bool = False, is_extension: bool = False) -> str:
        labels = {"proto2": ["optional", "optional", "required", "repeated"], "proto3": ["", "optional", "repeated"]}
        label = "" if in_oneof else self.pick(labels.get(self.syntax, ["", "", "repeated"]))
        label = label.replace("required", "optional") if is_extension else label
        kind, name = self.pick([*DEFAULTS, *self.types]), self.name("f_")
        options = ["deprecated~=~true", '(confluent.field_meta) = { tags: ["PII", "B"] params [{ key: "k" value: "v" }] }']
        options += [] if is_extension else ["json_name = " + self.pick(['"x"', '"a" "b"', '"é"', f'"{name}"'])]
        written = self.pick([str(number), hex(number), f"0{number:o}"])
        if self.syntax == "proto2" and depth < 2 and self.chance(0.15):
            self.count += 1
            return f"{label}~group~G{self.count}~=~{written}~{self.listed('field', *options)}~{{~{self.field(1, depth + 1)}~}}"
        if not in_oneof and not is_extension and self.chance(0.15):
            label, kind = "", f"map~<~{self.pick(['string', 'sint32', 'bool'])}~,~{kind}~>"
            options += ["features.utf8_validation = NONE"] if self.is_edition and "string" in kind else []
        elif self.syntax != "proto3" and label != "repeated" and kind in DEFAULTS:
            options += [f"default~=~{self.pick(DEFAULTS[kind])}"] * 4
            options += ["features.field_presence = LEGACY_REQUIRED"] if self.is_edition and not in_oneof else []
        return f"{label}~{kind}~{name}~=~{written}~{self.listed('field', *options)}~;"

    def options(self, kind: str, *standard: str) -> list[str]:
        rule = self.pick([f"(opt.{kind}_rule)", f"(~.opt.{kind}_rule~)"])
        rules = [f"{rule}~=~{self.literal(0)}", f"{rule}~.~ratio~=~{self.pick(FLOATS)}", f"{rule}.(opt.more) = -0x10"]
        candidates = [*standard, self.pick(rules), f"(opt.{kind}_note) = {self.pick(STRINGS)}", f"(opt.{kind}_note) = 'z'"]
        return list(dict.fromkeys(self.rng.sample(candidates, self.pick([0, 0, 1, 3]))))

    def statements(self, kind: str, *standard: str) -> list[str]:
        return [f"option~{option}~;" for option in self.options(kind, *standard)]

    def listed(self, kind: str, *standard: str) -> str:
        return f"[~{'~,~'.join(chosen)}~]" if (chosen := self.options(kind, *standard)) else ""

    def literal(self, depth: int) -> str:
        fields = [
            f"text:~{self.pick(STRINGS)}", f"data: {self.pick(DEFAULTS['bytes'])}", f"count: -{self.pick(INTEGERS)}",
            f"ratio: {self.pick([*FLOATS[:-2], '-Infinity'])}", f"part:~{self.pick(FLOATS[:-2])}",
            f"on: {self.pick(['true', 'f', 'True', '1'])}",
            f"level: {self.pick(['HIGH', '1'])}", "sizes { key: 'b' value: 1 } sizes: [{ key: 'a' }]",
            "list: [~1,~0x2~] list: 3 list: []",
            "Pair~{ x: 1 }", "[~opt.more~]: 5", "any { [type.googleapis.com/opt.Rule] { count: 1 } }",
        ]  # fmt: skip
        fields += [f"inner~{self.literal(depth + 1)}", "inner: [<count: 1>, {}]"] if depth < 2 else []
        return "{~" + self.pick(["~", ",~", ";"]).join(self.rng.sample(fields, self.rng.randint(0, 4))) + "~}"
