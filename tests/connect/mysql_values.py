"""Generates random MySQL and MariaDB column types, and random SQL values for each."""

from collections.abc import Callable
from dataclasses import dataclass

INTEGER_BITS = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "bigint": 64}
CHARACTERS = "ab Z'\\\"%_\0\n\t~é߀яא中あ한😀\x7f\x80\u2028\ufffd"
LABELS = ["a", "B c", "it''s", "é", "x\\\\y", "0", "z"]
SHAPES = {
    "point": "POINT(1.5 -2)",
    "linestring": "LINESTRING(0 0, 1 1)",
    "polygon": "POLYGON((0 0, 1 0, 1 1, 0 0))",
    "multipoint": "MULTIPOINT(1 1, 2 2)",
    "multilinestring": "MULTILINESTRING((0 0, 1 1))",
    "multipolygon": "MULTIPOLYGON(((0 0, 1 0, 1 1, 0 0)))",
    "geometrycollection": "GEOMETRYCOLLECTION(POINT(1 1))",
    "geometry": "POINT(0 1e300)",
}


@dataclass(frozen=True)
class Type:
    sql: str
    value: Callable[[], str]
    is_for_keys: bool = True


class Types:
    def __init__(self, rng, charsets, *, is_mariadb):
        self._rng, self._charsets = rng, charsets
        self._makers = [self.integer, self.integer, self.decimal, self.real, self.bit, self.temporal, self.temporal]
        self._makers += [self.text, self.text, self.text, self.binary, self.labels, self.json, self.shape]
        self._makers.append(self.of_mariadb if is_mariadb else self.vector)

    def any(self):
        return self._rng.choice(self._makers)()

    def for_key(self):
        return next(candidate for candidate in iter(self.any, None) if candidate.is_for_keys)

    def _among(self, low, high):
        return self._rng.choice([low, high, max(low, 0), self._rng.randint(low, high), self._rng.randint(low, high)])

    def _bytes(self, size):
        return self._rng.choice([b"", b"\0", b"a ", self._rng.randbytes(size), self._rng.randbytes(self._rng.randint(0, size))])

    def _string(self, size):
        if self._rng.random() < 0.05:
            return "X'eda0bdedb880eda080'"  # surrogates
        return f"CONVERT(X'{''.join(self._rng.choices(CHARACTERS, k=self._rng.randint(0, size))).encode().hex()}' USING utf8mb4)"

    def integer(self):
        name, bits = self._rng.choice(list(INTEGER_BITS.items()))
        suffix = self._rng.choice(["", "", " unsigned", " zerofill"])
        low = 0 if suffix else -(2 ** (bits - 1))
        return Type(name + suffix, lambda: str(self._among(low, low + 2**bits - 1)))

    def decimal(self):
        scale = self._rng.randint(0, 30)
        digits = self._rng.randint(max(scale, 1), self._rng.choice([max(scale, 1), 65]))

        def value():
            text = str(self._among(0, 10**digits - 1)).zfill(digits + 1)
            return f"{self._rng.choice('+-')}{text[: len(text) - scale]}.{text[len(text) - scale :]}"

        return Type(f"decimal({digits}, {scale}){self._rng.choice(['', '', ' zerofill'])}", value)

    def real(self):
        def value():
            rare = self._rng.choice(["0e0", "-0e0", "5e-324", "1e-45", "3.4028234e38", "1.7976931348623157e308", "16777217"])
            scaled = f"{self._rng.uniform(-9, 9):.16f}e{self._rng.randint(-40, 40)}"  # `str` may have an exponent of its own
            return self._rng.choice([rare, scaled, str(self._rng.random())])

        return Type(self._rng.choice(["float", "double", "float(9, 3)", "double(20, 5)", "float zerofill"]), value)

    def bit(self):
        bits = self._rng.choice([1, 7, 8, 9, 33, 63, 64])
        return Type(f"bit({bits})", lambda: str(self._among(0, 2**bits - 1)))

    def temporal(self):
        rng, name = self._rng, self._rng.choice(["year", "date", "time", "datetime", "timestamp"])

        def value():
            clock = f"{rng.randint(0, 59)}:{rng.randint(0, 59)}.{self._among(0, 999_999):06d}"
            year = self._among(1971, 2037) if name == "timestamp" else self._among(0, 9999)
            day = rng.choice([f"{year:04d}-{rng.randint(0, 12)}-{rng.randint(0, 31)}", f"{year:04d}-2-28", "0000-00-00"])
            if name == "time":
                return f"'{rng.choice(['', '-'])}{self._among(0, 838)}:{clock}'"
            return str(self._among(1900, 2155)) if name == "year" else f"'{day} {rng.randint(0, 23)}:{clock}'"

        # Several days that do not exist are the same value in an event, so these types are no keys here.
        return Type(name if name in ("year", "date") else f"{name}({rng.randint(0, 6)})", value, name in ("year", "time"))

    def text(self):
        name = self._rng.choice(["char(9)", "char(120)", "varchar(9)", "varchar(300)", "tinytext", "text", "longtext"])
        charset = self._rng.choice([self._rng.choice(self._charsets), "utf8mb4", "binary", "latin1"])
        size, binary = 9 if "9" in name else 90, self._rng.choice(["", "", " BINARY"]) if charset != "binary" else ""
        return Type(f"{name} CHARSET {charset}{binary}", lambda: self._string(size), name == "varchar(9)")

    def binary(self):
        name = self._rng.choice(["binary(4)", "binary(16)", "varbinary(9)", "varbinary(300)", "tinyblob", "blob", "longblob"])
        return Type(name, lambda: f"X'{self._bytes(4 if '4' in name else 300).hex()}'", name in ("binary(4)", "varbinary(9)"))

    def labels(self):
        labels = self._rng.sample(LABELS, self._rng.randint(1, len(LABELS))) + [
            f"n{number}" for number in range(self._among(0, 57))
        ]
        name, charset = self._rng.choice(["enum", "set"]), self._rng.choice(["utf8mb4", "latin1", "binary", "utf16"])
        greatest = len(labels) if name == "enum" else 2 ** min(len(labels), 63) - 1
        texts = ", ".join(f"'{label}'" for label in labels)
        return Type(f"{name}({texts}) CHARSET {charset}", lambda: str(self._among(0, greatest)))

    def json(self):
        def value(depth=0):
            leaves = [self.integer().value(), self.real().value(), "NULL", "TRUE", "1.50", "'é\\n\"'", "DATE'2020-02-29'"]
            inner = [value(depth + 1) if depth < 2 and self._rng.random() < 0.3 else self._rng.choice(leaves) for _ in range(3)]
            pairs = ", ".join(f"'{name}', {item}" for name, item in zip(("bb", "a", "é"), inner, strict=True))
            return self._rng.choice([f"JSON_ARRAY({', '.join(inner)})", f"JSON_OBJECT({pairs})", "'null'", "'\"\"'"])

        return Type("json", value, False)

    def shape(self):
        name, text = self._rng.choice(list(SHAPES.items()))
        return Type(name, lambda: f"ST_GeomFromText('{text}', {self._rng.choice([0, 3857])})", False)

    def of_mariadb(self):
        name = self._rng.choice(["uuid", "inet4", "inet6"])

        def value():
            if name == "inet4":
                return f"'{'.'.join(str(self._among(0, 255)) for _ in range(4))}'"
            groups = [f"{self._rng.choice([0, 0, 0xFFFF, self._rng.randrange(2**16)]):04x}" for _ in range(8)]
            return f"'{':'.join(groups)}'" if name == "inet6" else f"'{''.join(groups)}'"

        return Type(name, value)

    def vector(self):
        return Type("vector(3)", lambda: f"STRING_TO_VECTOR('[{self._rng.random()}, 0, -1]')", False)
