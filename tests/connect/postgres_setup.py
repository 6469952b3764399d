"""SQL that prepares and inspects a PostgreSQL server for the tests of change capture."""

from tests.connect.postgres_oracle import findings_of

PLAIN = "CREATE TABLE a (id int PRIMARY KEY, v int); INSERT INTO a VALUES (1)"
PARTED = "CREATE TABLE a (id int {}, v int) PARTITION BY RANGE (id); CREATE TABLE p PARTITION OF a DEFAULT"
TRACES = "SELECT pubname FROM pg_publication UNION SELECT slot_name FROM pg_replication_slots"


def apply_findings(trial, sql):
    for finding in findings_of(trial):
        if finding.sql:
            sql(finding.sql)
