"""Reads the features of some users through a Redis gateway that runs with --hashes.

FEATURES_URL=redis://127.0.0.1:6379 python3 read_features.py 7 42

For a secured cluster, the URL is rediss://:TOKEN@gateway.example.com:6380?ssl_ca_certs=gateway-ca.crt
"""

import os
import sys

import redis

FEATURES = ["orders", "spent"]


def read_features(store: redis.Redis, users: list[str]) -> dict[str, dict[str, int]]:
    """Returns the features of each user, in one round trip. A missing feature counts as 0."""
    pipeline = store.pipeline(transaction=False)  # a transaction cannot span hash keys
    for user in users:
        pipeline.hmget(f"user:{user}", FEATURES)
    return {
        user: {name: int(value or 0) for name, value in zip(FEATURES, values, strict=True)}
        for user, values in zip(users, pipeline.execute(), strict=True)
    }


def main(users: list[str]) -> None:
    with redis.Redis.from_url(os.environ["FEATURES_URL"]) as store:
        for user, features in read_features(store, users).items():
            print(f"user {user}: {features}")


if __name__ == "__main__":
    main(sys.argv[1:])
