"""Helpers that run SQL on Iceberg tables in Spark and DuckDB subprocesses."""

import itertools
import os
import subprocess
import tempfile
from pathlib import Path

import pyarrow.parquet as pq

from tests.clients import cache
from tests.streams.engines import SPARK_OPENS

HERE = Path(__file__).parent
DUCKDB = """import duckdb, pathlib, sys, sysconfig, pyarrow.parquet
database = duckdb.connect(config={"autoinstall_known_extensions": False, "extension_directory": sys.argv[1]})
for file in sorted(pathlib.Path(sysconfig.get_path("purelib")).glob("duckdb_extension_*/**/*.duckdb_extension")):
    database.sql(f"INSTALL '{file}'; LOAD {file.stem}")
pyarrow.parquet.write_table(database.sql(sys.stdin.read()).to_arrow_table(), sys.argv[1] + "/rows")"""


def python():
    return cache.python(HERE / "requirements.txt")


def in_duckdb(table, sql):
    """Run SQL in DuckDB, with the Iceberg table available under its own name, and return the rows."""
    path = "/" + table.metadata_location.removeprefix("file:").lstrip("/")
    with tempfile.TemporaryDirectory() as directory:
        text = f"CREATE VIEW {table.name()[-1]} AS FROM iceberg_scan('{path}'); {sql}"
        subprocess.run([python(), "-c", DUCKDB, directory], input=text, text=True, check=True, timeout=300)
        return pq.read_table(f"{directory}/rows").to_pylist()


class SparkError(Exception):
    pass


class Spark:
    """A Spark subprocess that runs SQL statements with Iceberg's Java library."""

    def __init__(self, directory):
        self._result, self._numbers = directory / "result", itertools.count()
        options = ["-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]
        options += ["--sun-misc-unsafe-memory-access=allow"]  # Iceberg's Arrow needs the buffers that Netty has only with it
        options += [f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in SPARK_OPENS]
        classes = os.pathsep.join([str(cache.java_classes(HERE)), cache.classpath(HERE)])
        with open(directory / "log", "wb") as log:
            self._process = subprocess.Popen(
                [cache.java(), *options, "-cp", classes, "Sql", self._result],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                cwd=directory,
                env=os.environ | {"SPARK_LOCAL_IP": "127.0.0.1", "SPARK_LOCAL_HOSTNAME": "localhost"},
                encoding="utf-8",
            )

    def close(self):
        self._process.kill()
        self._process.communicate(timeout=60)

    def run(self, sql):
        print(sql.replace("\n", " "), file=self._process.stdin, flush=True)
        if not (response := self._process.stdout.readline()).startswith("ok"):
            raise SparkError(f"{response[:2000]} in {sql}")
        return response[2:].strip()

    def rows(self, sql):
        self.run(sql)
        return pq.read_table(self._result).to_pylist()

    def serve(self, directory):
        """Start a REST catalog backed by the directory's SQL catalog, and return its URL."""
        directory.mkdir(exist_ok=True)
        return f"http://127.0.0.1:{self.run(f'REST {_jdbc(directory)}')}"

    def use(self, directory, url=None):
        """Switch Spark to the REST catalog at `url`, or else to the SQL catalog in `directory`.

        Spark can open only one SQL catalog, because the catalog's name is stored in its rows.
        """
        name = f"rest{next(self._numbers)}" if url else "quorumlog"
        settings = {"type": "rest", "uri": url} if url else {"type": "jdbc", "uri": _jdbc(directory), "warehouse": directory}
        self.run(f"SET spark.sql.catalog.{name}=org.apache.iceberg.spark.SparkCatalog")
        for key, value in (settings | {"cache-enabled": "false"}).items():
            self.run(f"SET `spark.sql.catalog.{name}.{key}`={value}")
        self.run(f"USE {name}.quorumlog")


def _jdbc(directory):
    return f"jdbc:sqlite:{directory}/catalog.db?busy_timeout=60000"
