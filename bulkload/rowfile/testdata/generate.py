"""Rewrites the fixtures beside this script with pandas, DuckDB and Spark.

The tests read the committed files and do not need Python. To regenerate them (Spark needs Java 17):

    pip install pandas pyarrow duckdb 'pyspark==3.5.*'
    python generate.py [pandas] [duckdb] [spark]
"""

import os
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import duckdb
import pandas as pd
import pyarrow as pa
import pyarrow.dataset
from pyspark.sql import SparkSession

# Values that CSV writers quote or escape in different ways. fixtures_test.go has the same list.
AWKWARD = ["C:\\\\dir, x", '{"n":1}', '"Heroes', 'vinyl 12"', "tab\there", "two\nlines", "end\\", "Zürich"]
KEYS = [f"k{i}" for i in range(len(AWKWARD))]


def write_pandas() -> None:
    awkward = pd.DataFrame({"hash_key": KEYS, "value": AWKWARD})
    for name in ("awkward.csv", "awkward.csv.bz2"):
        awkward.to_csv(name, index=False)
    awkward.to_csv("awkward.tsv", sep="\t", index=False)
    awkward.to_json("awkward.json", orient="records", lines=True)
    awkward.to_json("columns.json")

    ttl = pd.DataFrame({"hash_key": ["a", "b", "c"], "value": "x", "ttl": pd.to_timedelta(["15min", "26h", None])})
    for unit in ("s", "ms", "us", "ns"):
        ttl.astype({"ttl": f"timedelta64[{unit}]"}).to_parquet(f"ttl-{unit}.parquet")
    in_ms = ttl.astype({"ttl": "timedelta64[ms]"})
    in_ms.to_parquet("ttl-parts", partition_cols=["ttl"], basename_template="part-{i}.parquet")
    ttl.to_csv("ttl.csv", index=False)
    ttl.to_json("ttl.json", orient="records", lines=True, date_format="iso")

    expires = pd.DataFrame({"hash_key": ["a", "b"], "value": "x"})
    expires["expires_at"] = pd.to_datetime(["2030-01-01", None], utc=True)
    expires.to_csv("expires.csv", index=False)
    expires["expires_at"] = pd.to_datetime(["2030-01-01 01:00", None])
    expires.to_parquet("expires-naive.parquet")

    # The values of this index are only in the file's metadata.
    index = pd.RangeIndex(10, 25, 10, name="sort_key")
    pd.DataFrame({"hash_key": "a", "value": "x"}, index).to_parquet("index.parquet")

    parts = pd.DataFrame({"hash_key": "a", "sort_key": ["1", "a b/c", None], "value": ["x", "y", "z"]})
    parts.to_parquet("parts", partition_cols=["sort_key"], basename_template="part-{i}.parquet")

    # Unlike pandas, pyarrow writes folders without the column's name.
    table = pa.Table.from_pandas(parts.head(1))
    pyarrow.dataset.write_dataset(table, "unnamed-parts", format="parquet", partitioning=["sort_key"])
    months = pd.period_range("2026-01", periods=1, freq="M")
    pd.DataFrame({"hash_key": "a", "sort_key": months, "value": "x"}).to_parquet("period.parquet")


def write_duckdb() -> None:
    db = duckdb.connect()
    db.execute("SET TimeZone = 'UTC'")
    db.execute("CREATE TABLE awkward AS SELECT unnest(?) AS hash_key, unnest(?) AS value", [KEYS, AWKWARD])
    db.execute("""
        CREATE TABLE ttl AS FROM (VALUES
            ('a', 'x', INTERVAL 15 MINUTE), ('b', 'x', INTERVAL '1 day 2 hours'), ('c', 'x', NULL)
        ) t(hash_key, value, ttl);
        CREATE TABLE expires AS FROM (VALUES
            ('a', 'x', TIMESTAMPTZ '2030-01-01 00:00:00Z'), ('b', 'x', NULL)
        ) t(hash_key, value, expires_at);
        CREATE TABLE parts AS FROM (VALUES
            ('a', '1', 'x'), ('a', 'a b/c', 'y'), ('a', NULL, 'z')
        ) t(hash_key, sort_key, value);
        COPY awkward TO 'awkward.csv.zst';
        COPY awkward TO 'awkward.tsv' (DELIMITER '\t');
        COPY (FROM awkward LIMIT 4) TO 'unquoted.tsv' (DELIMITER '\t', QUOTE '', ESCAPE '');
        COPY ttl TO 'ttl.parquet';
        COPY ttl TO 'ttl.csv';
        COPY (SELECT 'a' AS hash_key, 'x' AS value, INTERVAL 1 MONTH AS ttl) TO 'ttl-months.parquet';
        COPY expires TO 'expires.csv';
        COPY expires TO 'expires.json';
        COPY parts TO 'nulls.csv' (NULLSTR '\\N');
        COPY parts TO 'parts' (FORMAT csv, PARTITION_BY sort_key);
    """)


def write_spark() -> None:
    spark = SparkSession.builder.master("local[1]").config("spark.sql.session.timeZone", "UTC").getOrCreate()
    awkward = spark.createDataFrame(list(zip(KEYS, AWKWARD, strict=True)), "hash_key string, value string")
    awkward.write.csv("awkward.csv", header=True)
    awkward.write.csv("awkward.tsv", header=True, sep="\t")
    awkward.write.json("awkward.json.bz2", compression="bzip2")
    awkward.limit(1).write.csv("backslash.csv", header=True)

    ttl = spark.sql("""SELECT * FROM VALUES ('a', 'x', INTERVAL '0 00:15:00' DAY TO SECOND),
        ('b', 'x', INTERVAL '1 02:00:00' DAY TO SECOND), ('c', 'x', NULL) t(hash_key, value, ttl)""")
    ttl.write.parquet("ttl.parquet")
    ttl.write.csv("ttl.csv", header=True)
    spark.sql("SELECT 'a' hash_key, 'x' value, INTERVAL 1 MONTH ttl").write.parquet("ttl-months.parquet")

    expires = spark.sql("""SELECT * FROM VALUES ('a', 'x', TIMESTAMP '2030-01-01 00:00:00Z'), ('b', 'x', NULL)
        t(hash_key, value, expire_ts)""")
    expires.write.parquet("expires.parquet")
    expires.write.json("expires.json")
    expires.write.csv("expires.csv", header=True, nullValue="\\N")

    # In format version 2, a page of only nulls has no bytes. Spark 3.5 still marks it as compressed.
    nulls = spark.sql("SELECT 'a' hash_key, CAST(NULL AS string) sort_key, 'x' value, CAST(NULL AS float) ttl")
    for codec in ("snappy", "gzip", "zstd"):
        writer = nulls.write.option("parquet.writer.version", "v2")
        writer.parquet(f"empty-page-{codec}.parquet", compression=codec)

    parts = spark.sql("""SELECT * FROM VALUES ('a', '1', 'x'), ('a', 'a b/c', 'y'), ('a', NULL, 'z')
        t(hash_key, sort_key, value)""")
    parts.write.partitionBy("sort_key").json("parts")
    spark.stop()
    tidy_spark_output()


def tidy_spark_output() -> None:
    """Drops checksums and the random part of file names, and replaces one-file folders by their file."""
    for path in [*Path().rglob(".*.crc"), *Path().rglob("_SUCCESS")]:
        path.unlink()
    for part in list(Path("parts").rglob("part-*")):
        part.rename(part.with_name("part-00000.json"))
    for folder in [path for path in Path().iterdir() if path.suffix]:
        (part,) = folder.iterdir()
        content = part.read_bytes()
        shutil.rmtree(folder)
        folder.write_bytes(content)


def main() -> None:
    writers: dict[str, Callable[[], None]] = {"pandas": write_pandas, "duckdb": write_duckdb, "spark": write_spark}
    here = Path(__file__).resolve().parent
    for name in sys.argv[1:] or writers:
        write = writers[name]
        shutil.rmtree(here / name, ignore_errors=True)
        (here / name).mkdir()
        os.chdir(here / name)
        write()


if __name__ == "__main__":
    main()
