"""The comparison with Debezium finds planted differences, and passes over only times, versions and positions."""

import unittest

from capture.comparison.differences import differences

SCHEMA = '{"type":"struct","fields":[{"type":"int32","optional":false,"field":"id"}]}'
ROW = '{"after":{"id":1,"v":1.0,"ts_ms":5},"source":{"version":"3","lsn":7,"table":"t"},"op":"c","ts_ms":9}'
RECORD = {
    "topic": "db.public.t",
    "key": '{"a":1,"b":2}',
    "value": f'{{"schema":{SCHEMA},"payload":{ROW}}}',
    "headers": [{"name": "kind", "value": "x"}],
}


def places(ours, same_log=False):
    return [place for _, place, _ in differences([RECORD], ours, same_log)]


def planted(old, new):
    return [RECORD | {"value": RECORD["value"].replace(old, new)}]


class Differences(unittest.TestCase):
    def test_each_planted_difference_is_found(self):
        for ours, place in [
            (planted("1.0", "1"), "value.row.v"),
            (planted("1.0", '"1.0"'), "value.row.v"),
            (planted('"ts_ms":5', '"ts_ms":6'), "value.row.ts_ms"),
            (planted('"lsn":7', '"lsn":null'), "value.source.lsn"),
            (planted(',"ts_ms":9', ""), "value.ts_ms"),
            (planted("false", "true"), "value schema.id.optional"),
            ([RECORD | {"key": '{"b":2,"a":1}'}], "key (order)"),
            ([RECORD | {"headers": []}], "header.kind"),
            ([RECORD, RECORD], "record only of Klamm"),
            ([], "topic"),
        ]:
            self.assertEqual(places(ours), [place])

    def test_positions_count_only_in_the_same_log(self):
        self.assertEqual(places(planted('"ts_ms":9', '"ts_ms":8'), same_log=True), [])
        self.assertEqual(places(planted('"lsn":7', '"lsn":8')), [])
        self.assertEqual(places(planted('"lsn":7', '"lsn":8'), same_log=True), ["value.source.lsn"])
