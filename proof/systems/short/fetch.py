"""Fetches the programs that the short cases need, so that .ci/run can do it while Rust compiles."""

from harness.databases import MySql
from harness.debezium import jars
from harness.mongo import mongodb_programs
from harness.nodes import KAFKA_VERSION, kafka_jars

if __name__ == "__main__":
    kafka_jars(KAFKA_VERSION)
    jars("streams")
    mongodb_programs()
    # The first start also makes the empty data folder that later ones copy.
    MySql().kill()
