"""Sample values, both ordinary and extreme, for each built-in type of PostgreSQL."""

import random

OWN_TYPES = """
CREATE EXTENSION hstore; CREATE TYPE mood AS ENUM ('sad', 'a,b', 'NULL', '');
CREATE TYPE pair AS (n int, feeling mood); CREATE TYPE public.date AS (n int);
CREATE DOMAIN price AS numeric(8,2) DEFAULT 1.5; CREATE DOMAIN numbers AS int[]; CREATE DOMAIN frame AS box"""
TEXTS = ["", "NULL", "null", " a ", "a,b;c", '"', "\\", "\\N", "\\.", "{}", "\t\n\r\b\f\v", "Ä顧\U0001f600\u2028", "%s", "\x01"]
FLOATS = ["0", "-0", "0.1", "1e30", "-1e-30", "NaN", "Infinity", "-Infinity", "1e-45"]
TIMES = ["00:00", "24:00", "23:59:59.999999", "12:34:56.5"]
STAMPS = [
    *("2020-02-29 12:34:56.123456", "1969-12-31 23:59:59.9", "0001-01-01 00:00 BC", "4713-01-01 01:02:03 BC"),
    *("10000-01-01 00:00", "294276-12-30 23:59:59", "infinity", "-infinity"),
]
INTERVALS = [
    *("0", "-2 months 5 days", "-1 year -2 mons +3 days -04:05:06.7", "1 mon -1 day 00:00:01", "-1 day +1 hour", "-0.000001 s"),
    *("178000000 years", "-178000000 years", "2562047788 hours", "-2147483647 days"),
]
RANGES = {
    "int4": "1,5",
    "int8": "-9,9",
    "num": "1.50,Infinity",
    "ts": "2020-01-01,infinity",
    "tstz": "2020-01-01,",
    "date": ",2020-01-01",
}
VALUES = {
    "bool": ["t", "f"],
    "int2": ["-32768", "32767"],
    "int4": ["-2147483648", "0", "2147483647"],
    "int8": ["-9223372036854775808", "9223372036854775807"],
    "oid": ["0", "4294967295"],
    "float4": FLOATS,
    "float8": [*FLOATS, "1.7976931348623157e308", "5e-324"],
    "numeric": ["0", "-0.000", "1e-16383", "1e5000", "-12.50", "NaN", "Infinity", "-Infinity"],
    "numeric(8,2)": ["0", "-0.01", "999999.99", "NaN"],
    "numeric(1000,1000)": ["0", "-0.5", "1e-1000"],
    "numeric(3,-2)": ["0", "-99900", "1249", "NaN"],
    "numeric(3,5)": ["0", "-0.00999", "NaN"],
    "money": ["0", "-92233720368547758.08", "1234.5"],
    **dict.fromkeys(["text", "varchar(9)", "char(9)", "name", "refcursor"], TEXTS),
    '"char"': ["", "a", "\\", "é", "\n"],
    "bytea": ["\\x", "\\x00ff5c"],
    "date": ["2020-02-29", "0001-01-01", "0001-12-31 BC", "4713-01-01 BC", "5874897-12-31", "infinity", "-infinity"],
    **dict.fromkeys(["time", "time(0)", "time(3)"], TIMES),
    "timetz": ["00:00+15:59", "24:00-15:59", "12:34:56.5+05:30:15"],
    **dict.fromkeys(["timestamp", "timestamp(0)", "timestamp(3)", "timestamptz", "timestamptz(0)", "timestamptz(2)"], STAMPS),
    **dict.fromkeys(["interval", "interval(0)", "interval year to month", "interval day to second(3)"], INTERVALS),
    "bit(1)": ["0", "1"],
    "bit(9)": ["000000000", "100000001"],
    "varbit": ["", "0", "1" * 70],
    "uuid": ["11111111-2222-3333-4444-555555555555"],
    "json": ["null", ' {"a": 1, "a": "\\u0000"} '],
    "jsonb": ["null", '{"a": [1e400, "\\n"]}'],
    "jsonpath": ['$.a[*] ? (@ > 1 && @ like_regex "\\\\d")'],
    "xml": ["", "<?xml version='1.0' standalone='yes'?><a>Ä</a>"],
    "inet": ["::1", "10.0.0.1/8"],
    "cidr": ["10.0.0.0/8"],
    "macaddr": ["08:00:2b:01:02:03"],
    "macaddr8": ["08:00:2b:01:02:03:04:05"],
    "point": ["(1.5,-0)", "(NaN,-Infinity)"],
    "line": ["{1,2,3}"],
    "lseg": ["[(1,2),(3,4)]"],
    "box": ["(1,2),(3,4)"],
    "path": ["[(1,2),(3,4)]", "((1,2),(3,4))"],
    "polygon": ["((1,2),(3,4),(5,0))"],
    "circle": ["<(1,2),3>"],
    "tsvector": ["", "'a b':1A c"],
    "tsquery": ["a & !b:*"],
    "int2vector": ["", "3 -4"],
    "oidvector": ["", "3 4294967295"],
    "pg_lsn": ["16/B374D848"],
    **dict.fromkeys(["xid", "cid", "xid8"], ("0", "4294967295")),
    "tid": ["(1,2)"],
    **dict.fromkeys(["pg_snapshot", "txid_snapshot"], ("10:20:10,14",)),
    "aclitem": ["postgres=r/postgres"],
    "regclass": ["pg_class", "-"],
    "regtype": ["int4"],
    "regproc": ["now"],
    "regprocedure": ["sum(int4)"],
    "regoper": ["||/"],
    "regoperator": ["+(int4,int4)"],
    "regconfig": ["simple"],
    "regdictionary": ["simple"],
    "regnamespace": ["public"],
    "regrole": ["postgres"],
    "regcollation": ['"C"'],
    **{f"{name}range": ["empty", "(,)", f"[{bounds})"] for name, bounds in RANGES.items()},
    **{f"{name}multirange": ["{}", f"{{[{bounds})}}"] for name, bounds in RANGES.items()},
    "hstore": ["", '"a\\"b"=>NULL, "=>"=>"\\\\\n"'],
    "mood": ["1", "2", "3", "4"],  # the places of its labels, which may be renamed
    "pair": ["(,)", "(1,)"],
    "public.date": ["(1)"],
    "price": ["1.5", "NaN"],
    "numbers": ["{}", "{1,NULL}"],
    "frame": ["(1,2),(3,4)"],
}
NO_ARRAYS = ("int2vector", "oidvector")  # ARRAY[] takes their elements for another dimension


def literal(kind: str, text: str) -> str:
    if kind == "mood":
        return f"(enum_range(NULL::mood))[{text}]"
    return "'" + text.replace("'", "''") + f"'::{kind}"


def values_of(kind: str, version: int) -> list[str]:
    """Return SQL expressions for the sample values of a PostgreSQL type.

    Arrays come in each shape: empty, with a null, two-dimensional, and with a non-default lower bound.
    """
    element = kind.removesuffix("[]")
    texts = [*VALUES[element], *(("infinity", "-infinity") if element.startswith("interval") and version >= 17 else ())]
    values = [literal(element, text) for text in texts]
    if element == kind:
        return values
    shapes = [f"ARRAY[{', '.join(values)}, NULL]", f"ARRAY[[{values[0]}, NULL], [NULL, {values[-1]}]]"]
    return [f"{array}::{kind}" for array in ("'{}'", *shapes, f"array_fill({values[-1]}, ARRAY[2], ARRAY[-1])")]


def large_value(kind: str) -> str | None:
    """Return SQL for a value that PostgreSQL stores out of line under EXTERNAL storage, or None if the type has none."""
    element = kind.removesuffix("[]")
    if element != kind:
        count = 3 if element == "numeric(1000,1000)" else 2500
        return f"array_fill({literal(element, VALUES[element][0])}, ARRAY[{count}])::{kind}"
    digits = {"text": 3000, "bytea": 3000, "jsonb": 6000, "numeric": 6000, "varbit": 20_000}.get(kind)
    return f"repeat('1', {digits})::{kind}" if digits else None


KINDS = [*VALUES, *(f"{kind}[]" for kind in VALUES if kind not in NO_ARRAYS)]


def random_value(rng: random.Random, kind: str, version: int) -> str:
    return (large_value(kind) if rng.random() < 0.1 else None) or rng.choice(values_of(kind, version))
