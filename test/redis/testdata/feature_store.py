"""Uses Feast with its Redis online store, from apply to teardown."""

import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pandas
import redis
from feast import Entity, FeatureStore, FeatureView, Field, FileSource, ValueType
from feast.types import Float64, Int64

Path("feature_store.yaml").write_text(f"""
project: shop
provider: local
registry: registry.db
entity_key_serialization_version: 3
online_store: {{type: redis, connection_string: "{sys.argv[1]}", key_ttl_seconds: 3600}}
""")
now = datetime.now(UTC)
rows = pandas.DataFrame({"user_id": range(300), "orders": range(300), "spent": 1.5, "at": now - timedelta(hours=1)})
rows.to_parquet("users.parquet")

user = Entity(name="user", join_keys=["user_id"], value_type=ValueType.INT64)
source = FileSource(name="users", path="users.parquet", timestamp_field="at")
orders = FeatureView(name="orders", entities=[user], schema=[Field(name="orders", dtype=Int64)], source=source)
money = FeatureView(name="money", entities=[user], schema=[Field(name="spent", dtype=Float64)], source=source)
store = FeatureStore(".")
store.apply([user, orders, money])
store.materialize(now - timedelta(days=1), now)


def read(*features):
    return store.get_online_features(list(features), [{"user_id": 7}, {"user_id": 999}]).to_dict()


assert read("orders:orders", "money:spent") == {"user_id": [7, 999], "orders": [7, None], "spent": [1.5, None]}
store.write_to_online_store("orders", pandas.DataFrame({"user_id": [7], "orders": [8], "at": [now]}))
assert read("orders:orders")["orders"] == [8, None]

r = redis.Redis.from_url(f"redis://{sys.argv[1]}")
keys = set(r.scan_iter())
assert len(keys) == 300 and all(0 < r.ttl(key) <= 3600 and r.hlen(key) == 4 for key in keys)
store.apply([], objects_to_delete=[money], partial=False)
assert read("orders:orders")["orders"] == [8, None] and all(r.hlen(key) == 2 for key in keys)
store.teardown()
assert r.dbsize() == 0
print("ok")
