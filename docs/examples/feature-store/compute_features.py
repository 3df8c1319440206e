"""A Spark job that computes each user's features, and writes them as a bulk-load dataset.

spark-submit --jars pegasus-spark.jar compute_features.py hdfs://namenode/datasets/features
"""

import sys

from pyspark.sql import DataFrame, SparkSession
from pyspark.sql import functions as f

TABLE = "features"
PARTITIONS = 4  # of that table


def sample_orders(spark: SparkSession) -> DataFrame:
    """Returns 10,000 orders of 1,000 users. A real job would read them from its warehouse."""
    return spark.range(10_000).select((f.col("id") % 1000).alias("user"), (f.col("id") % 97).alias("amount"))


def feature_rows(orders: DataFrame) -> DataFrame:
    """Returns a row for each user and feature. Redis clients see a user as a hash, with the features as its fields."""
    users = orders.groupBy(f.concat(f.lit("user:"), "user").alias("hash_key")).agg(
        f.count("*").cast("string").alias("orders"),
        f.sum("amount").cast("string").alias("spent"),
    )
    return users.unpivot("hash_key", None, "sort_key", "value")


def main(dataset_url: str) -> None:
    spark = SparkSession.builder.appName("features").getOrCreate()
    rows = feature_rows(sample_orders(spark))
    rows.write.format("pegasus").option("table", TABLE).option("partitions", PARTITIONS).save(dataset_url)


if __name__ == "__main__":
    main(sys.argv[1])
