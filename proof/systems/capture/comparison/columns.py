"""Every column type with its sample values, as SQL. A table is a family of types; `edge_` tables have hard values."""

Family = dict[str, list[str]]


def quoted(*texts: str) -> list[str]:
    return ["'" + text.replace("'", "''") + "'" for text in texts]


TEXTS = quoted("", "a", "it's", 'ä€😀 "q"', " b ", "x\ty\nz")
INSTANTS = quoted(
    "2024-02-29 12:34:56.789012", "1970-01-02 00:00:01", "2037-12-31 23:59:58.5", "2001-01-01 00:00:00.12"
)
LOCAL_TIMES = [*INSTANTS, *quoted("1969-12-31 23:59:59.123456", "1901-01-01 01:02:03", "2200-01-01 00:00:00")]
DATES = quoted("2024-02-29", "1970-01-01", "1969-12-31", "9999-12-31", "1600-01-01")
CLOCKS = quoted("00:00:00", "12:34:56.789012", "23:59:58.9", "01:02:03.004")
DOCUMENTS = quoted(
    '{"b": 1, "a": [1, 2.5, null, true], "cc": {"d": "ä"}}', "[]", '"text"', "12345678901234567890", "null"
)
FLOATS = ["0", "1.5", "-0.1", "3.14159", "1e10", "1.25e-7", "123456"]
DECIMALS = ["0", "0.01", "-1.50", "1234567.89", "128", "-1.28"]
UUIDS = quoted("a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "00000000-0000-0000-0000-000000000000")

POSTGRES: dict[str, Family] = {
    "numbers": {
        "boolean": ["true", "false"],
        "smallint": ["0", "-32768", "32767"],
        "integer": ["0", "-2147483648", "2147483647"],
        "bigint": ["0", "-9223372036854775808", "9223372036854775807"],
        "real": FLOATS,
        "double precision": [*FLOATS, "1.7976931348623157e308", "0.30000000000000004"],
        "numeric(9,2)": DECIMALS,
        "numeric(20,0)": ["0", "18446744073709551616", "-1"],
        "numeric(38,18)": [*DECIMALS, "12345678901234567890.123456789012345678"],
        "numeric": [*DECIMALS, "1e25", "0.00000000001", "100.000"],
        "money": quoted("0", "12.34", "-1234567.89"),
        "oid": ["0", "4294967295"],
    },
    "texts": {
        "text": TEXTS,
        "varchar(20)": TEXTS,
        "varchar": TEXTS,
        "char(12)": TEXTS,
        "citext": TEXTS,
        "bytea": quoted("", "\\x00ff10fbef", "abc"),
        "bit(1)": ["B'0'", "B'1'"],
        "bit(10)": ["B'1000000001'", "B'0000000000'", "B'0000000110'"],
        "varbit(20)": ["B'1'", "B'101000000001'", "B'0000'"],
        "uuid": UUIDS,
        "json": DOCUMENTS,
        "jsonb": DOCUMENTS,
        "xml": quoted("<a b='c'>ä</a>", "text"),
        "mood": quoted("sad", "so, so"),
    },
    "times": {
        "date": DATES,
        **{f"time{digits}": CLOCKS for digits in ["", "(0)", "(3)", "(4)"]},
        "timetz": quoted("12:34:56.789+02", "00:00:00-08", "23:00:00+00"),
        **{f"timestamp{digits}": LOCAL_TIMES for digits in ["", "(0)", "(3)", "(4)"]},
        **{f"timestamptz{digits}": [*LOCAL_TIMES, "'2024-06-01 00:30:00+05:30'"] for digits in ["", "(3)"]},
        "interval": quoted("0", "1 year 2 months 3 days 04:05:06.78", "-1 day +02:00:00", "100 hours", "-0.5 seconds"),
    },
    "others": {
        "inet": quoted("192.0.2.1", "192.0.2.1/24", "2001:db8::1"),
        "cidr": quoted("192.0.2.0/24"),
        "macaddr": quoted("08:00:2b:01:02:03"),
        "macaddr8": quoted("08:00:2b:01:02:03:04:05"),
        **{name: quoted("[1,10)", "empty", "(,5]") for name in ["int4range", "int8range", "numrange"]},
        **{name: quoted("[2024-01-01,2024-02-01)") for name in ["daterange", "tsrange", "tstzrange"]},
        "point": quoted("(1.5,-2)", "(0,0)"),
        "hstore": quoted("", "a=>1", 'a=>NULL, "b c"=>"ä"'),
        "ltree": quoted("a.b.c", "top"),
        "tsvector": quoted("a fat cat", "a:1 b:2A"),
        "positive": ["1", "77"],
        "price": DECIMALS,
        "label": TEXTS,
    },
    "unknowns": {
        "pair": quoted("(1,a)", '(,"b c")'),
        "box": quoted("(1,1),(0,0)"),
        "pg_lsn": quoted("16/B374D848"),
        "int4multirange": quoted("{[1,3),[5,7)}"),
        "name": quoted("abc"),
        '"char"': quoted("x"),
    },
    "arrays": {
        **{f"{name}[]": quoted("{}", "{1,NULL,-3}") for name in ["smallint", "integer", "bigint"]},
        **{f"{name}[]": quoted("{}", "{1.5,NULL,-0.25}") for name in ["real", "float8", "numeric(9,2)", "numeric"]},
        **{f"{name}[]": quoted("{}", '{a,NULL,"NULL","b, \\"c\\"",""}') for name in ["text", "varchar(9)", "char(9)"]},
        "boolean[]": quoted("{t,f,NULL}"),
        "date[]": quoted("{2024-02-29,NULL}"),
        "time[]": quoted("{12:34:56.789}"),
        **{f"{name}[]": quoted('{"2024-02-29 12:34:56.789012"}') for name in ["timestamp", "timestamptz"]},
        "uuid[]": quoted("{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}"),
        "jsonb[]": quoted('{"{\\"a\\": 1}",2}'),
        "inet[]": quoted("{192.0.2.1}"),
        "mood[]": quoted("{sad,happy}"),
        "bytea[]": quoted('{"\\\\x00ff"}'),
    },
    "edge_numbers": {name: quoted("NaN", "Infinity", "-Infinity", "-0") for name in ["real", "float8", "numeric"]},
    "edge_times": {
        "date": quoted("infinity", "-infinity", "0044-03-15 BC", "0001-01-01", "1582-10-10"),
        "time": quoted("24:00:00"),
        "timestamp": quoted("infinity", "-infinity", "0044-03-15 12:00:00 BC", "20000-01-01 00:00:00"),
        "timestamptz": quoted("infinity", "-infinity", "0044-03-15 12:00:00 BC", "20000-01-01 00:00:00"),
    },
    "edge_arrays": {"integer[]": quoted("{{1,2},{3,4}}", "[0:1]={5,6}")},
}
POSTGRES_TYPES = """
    CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION ltree;
    CREATE TYPE mood AS ENUM ('sad', 'so, so', 'happy'); CREATE TYPE pair AS (n int, t text);
    CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE DOMAIN price AS numeric(9,2); CREATE DOMAIN label AS varchar(20);
"""
POSTGRES_DEFAULTS = {
    "serial": "",
    "bigint": "GENERATED ALWAYS AS IDENTITY",
    "integer": "NOT NULL DEFAULT 7",
    "smallint": "DEFAULT -1",
    "boolean": "NOT NULL DEFAULT true",
    "float8": "DEFAULT 1.5",
    "numeric(9,2)": "DEFAULT 1.5",
    "text": "DEFAULT 'it''s'",
    "varchar(9)": "NOT NULL DEFAULT ''",
    "date": "DEFAULT '2024-02-29'",
    "timestamp": "DEFAULT '2024-02-29 01:02:03'",
    "timestamptz": "DEFAULT '2024-02-29 01:02:03+00'",
    "uuid": f"DEFAULT {UUIDS[0]}",
    "jsonb": "DEFAULT '{}'",
    "mood": "DEFAULT 'sad'",
    "int4": "GENERATED ALWAYS AS (id * 2) STORED",
}

BYTES = ["''", "x'00ff10fbef'", "'abc'", "x'610000'"]
WIDTHS = {"tinyint": 8, "smallint": 16, "mediumint": 24, "int": 32, "bigint": 64}
MYSQL: dict[str, Family] = {
    "numbers": {
        "boolean": ["true", "false"],
        **{name: ["0", str(-(2 ** (bits - 1))), str(2 ** (bits - 1) - 1)] for name, bits in WIDTHS.items()},
        **{f"{name} unsigned": ["0", str(min(2**bits, 2**63) - 1)] for name, bits in WIDTHS.items()},
        "int(5) zerofill": ["42"],
        "float": FLOATS,
        "double": [*FLOATS, "1.7976931348623157e308", "0.30000000000000004"],
        "decimal(9,2)": DECIMALS,
        "decimal": ["0", "-9999999999"],
        "decimal(65,30)": [*DECIMALS, "12345678901234567890.123456789012345678901234567890"],
        "bit(1)": ["0", "1"],
        "bit(10)": ["0", "513", "6"],
        "bit(64)": ["1", "18446744073709551615", "72623859790382856"],
    },
    "texts": {
        **{name: TEXTS for name in ["char(12)", "char(100)", "varchar(20)", "varchar(300)", "tinytext", "text"]},
        **{name: TEXTS for name in ["mediumtext", "longtext", "varchar(20) COLLATE utf8mb4_bin"]},
        "varchar(20) CHARACTER SET latin1": quoted("", "äß€"),
        "varchar(20) CHARACTER SET utf16": quoted("ä€😀"),
        **{name: BYTES for name in ["binary(6)", "varbinary(9)", "tinyblob", "blob", "mediumblob", "longblob"]},
        "enum('sad','so, so','happy')": quoted("sad", "happy", "so, so"),
        "set('a','b','c')": quoted("", "a", "c,a"),
        "json": DOCUMENTS,
    },
    "times": {
        "date": DATES,
        "year": ["1901", "2024", "2155"],
        **{f"time{digits}": CLOCKS for digits in ["", "(3)", "(6)"]},
        **{f"datetime{digits}": LOCAL_TIMES for digits in ["", "(3)", "(4)", "(6)"]},
        **{f"timestamp{digits} NULL": INSTANTS for digits in ["", "(3)", "(6)"]},
    },
    "others": {
        "point": ["ST_GeomFromText('POINT(1.5 -2)')"],
        "geometry": ["ST_GeomFromText('LINESTRING(0 0,1 1)')", "ST_GeomFromText('POINT(1 2)', 3857)"],
        "polygon": ["ST_GeomFromText('POLYGON((0 0,1 0,1 1,0 0))')"],
    },
    "edge_numbers": {
        "bigint unsigned": ["18446744073709551615"],
        "boolean": ["2", "-1"],
        "float": ["1.2345678", "16777216"],
    },
    "edge_times": {
        "date": quoted("0000-00-00", "0001-01-01", "1582-10-10"),
        "year": ["0"],
        "time(6)": quoted("838:59:59", "-838:59:59", "-00:00:00.5", "24:00:00"),
        "datetime": quoted("0000-00-00 00:00:00", "1000-01-01 00:00:00", "9999-12-31 23:59:59"),
        "timestamp NULL": quoted("0000-00-00 00:00:00"),
    },
}
# Debezium fails at MariaDB's types inet4 and inet6, and at its year 0.
MARIADB = {**MYSQL, "unknowns": {"uuid": UUIDS}, "edge_times": MYSQL["edge_times"] | {"year": ["1901"]}}
MYSQL_DEFAULTS = {
    "int": "NOT NULL DEFAULT 7",
    "smallint": "DEFAULT -1",
    "bigint unsigned": "NOT NULL DEFAULT 1",
    "boolean": "NOT NULL DEFAULT true",
    "double": "DEFAULT 1.5",
    "decimal(9,2)": "DEFAULT 1.5",
    "varchar(20)": "DEFAULT 'text'",
    "varchar(9)": "NOT NULL DEFAULT ''",
    "bit(1)": "DEFAULT b'1'",
    "date": "DEFAULT '2024-02-29'",
    "time": "DEFAULT '01:02:03'",
    "datetime": "DEFAULT '2024-02-29 01:02:03'",
    "timestamp": "NOT NULL DEFAULT CURRENT_TIMESTAMP",
    "datetime(3)": "DEFAULT CURRENT_TIMESTAMP(3)",
    "enum('a','b')": "NOT NULL DEFAULT 'b'",
    "bigint": "GENERATED ALWAYS AS (id * 2) STORED",
    "mediumint": "GENERATED ALWAYS AS (id + 1) VIRTUAL",
}

FAMILIES = {"postgres": POSTGRES, "mysql": MYSQL, "mariadb": MARIADB}
DEFAULTS = {"postgres": POSTGRES_DEFAULTS, "mysql": MYSQL_DEFAULTS, "mariadb": MYSQL_DEFAULTS}
