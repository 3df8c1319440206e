"""Prints what redis-py gets from the server at HOST:PORT, for one part of the test."""

import sys

import redis


def strings(r: redis.Redis) -> None:
    print(r.ping(), r.client_getname(), r.info()["role"], r.echo("é"))
    print(r.set("py:a", b"\x00\xff", ex=100), r.set("py:a", "2", nx=True), r.get("py:a"))
    print(r.set("py:a", "x", xx=True, get=True), r.ttl("py:a"), r.ttl("py:none"))
    print(r.expire("py:a", 86400), round(r.pttl("py:a") / 3600_000), r.mget("py:a", "py:none"))
    try:
        r.incr("py:a")
    except redis.ResponseError as error:
        print(error)
    print(r.pipeline(transaction=False).incr("py:n").get("py:none").incrby("py:n", 41).execute())
    print(r.exists("py:a", "py:n"), r.delete("py:a", "py:n", "py:none"))


def geo(r: redis.Redis) -> None:
    print(r.geoadd("py:geo", (13.361389, 38.115556, "Palermo", 15.087269, 37.502669, "Catania")))
    print([p and [round(x, 4) for x in p] for p in r.geopos("py:geo", "Palermo", "none")])
    print(round(r.geodist("py:geo", "Palermo", "Catania", "km"), 2))
    print([(m, round(d)) for m, d in r.georadius("py:geo", 15, 37, 200, "km", withdist=True, sort="ASC")])
    print(r.georadiusbymember("py:geo", "Palermo", 10, "km"), r.zrem("py:geo", "Palermo", "Catania"))


part = {"strings": strings, "geo": geo}[sys.argv[2]]
for options in ({}, {"protocol": 2}, {"protocol": 3}):
    part(redis.Redis.from_url(f"redis://{sys.argv[1]}/0", client_name="shop", socket_timeout=180, **options))
