"""Uses Python libraries with their default settings, from many threads, through two gateways."""

import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import limits
import pottery
import redis
import requests_cache
from django.conf import settings
from django.core.cache import caches

URLS = [f"redis://{addr}/0" for addr in sys.argv[2:]]
CALLS = 80
settings.configure(CACHES={url: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url} for url in URLS})
clients = {url: redis.Redis.from_url(url) for url in URLS}
r, cache = clients[URLS[0]], caches[URLS[0]]


def contend(call: Callable[[str], object], calls: int = CALLS) -> list[object]:
    with ThreadPoolExecutor(8) as pool:
        return list(pool.map(call, [URLS[i % len(URLS)] for i in range(calls)]))


def redis_py() -> None:
    def locked(url: str) -> None:
        with clients[url].lock("py:lock", timeout=600) as lock:
            n = int(clients[url].get("py:guarded") or 0)
            assert lock.extend(10) and lock.reacquire() and lock.owned()
            clients[url].set("py:guarded", n + 1)

    contend(locked, 16)
    assert r.get("py:guarded") == b"16" and not r.exists("py:lock")

    counts = contend(lambda url: clients[url].pipeline().incr("py:hits").expire("py:hits", 600).execute()[0])
    assert set(counts) == set(range(1, CALLS + 1)) and r.ttl("py:hits") > 0

    def add_one(pipe: redis.client.Pipeline) -> None:
        n = int(pipe.get("py:watched") or 0)
        pipe.multi()
        pipe.set("py:watched", n + 1)

    contend(lambda url: clients[url].transaction(add_one, "py:watched"), 24)
    assert r.get("py:watched") == b"24"


def django() -> None:
    cache.set("hits", 0, 600)
    assert set(contend(lambda url: caches[url].incr("hits"))) == set(range(1, CALLS + 1))
    assert cache.ttl("hits") > 0 and cache.persist("hits") and cache.ttl("hits") is None

    def locked(url: str) -> None:
        with caches[url].lock("lock"):
            caches[url].set("guarded", caches[url].get("guarded", 0) + 1)

    contend(locked, 16)
    assert cache.get("guarded") == 16
    try:
        cache.set_many({"a": 1, "b": 2})
        raise AssertionError("a transaction of two keys was accepted")
    except redis.ResponseError as error:
        assert "--atomic-per-key" in str(error) and not cache.get_many(["a", "b"]), error


def fixed_window() -> None:
    limiters = {url: limits.strategies.FixedWindowRateLimiter(limits.storage.storage_from_string(url)) for url in URLS}
    limit = limits.parse("30/hour")
    assert contend(lambda url: limiters[url].hit(limit, "alice")).count(True) == 30
    stats = limiters[URLS[0]].get_window_stats(limit, "alice")
    assert stats.remaining == 0 and 3000 < stats.reset_time - time.time() <= 3601, stats
    storage = limiters[URLS[0]].storage
    for refused in (
        lambda: limits.strategies.MovingWindowRateLimiter(storage).hit(limit, "bob"),
        lambda: limits.strategies.SlidingWindowCounterRateLimiter(storage).hit(limit, "bob"),
        storage.reset,
    ):
        try:
            refused()
            raise AssertionError("what the guide lists as refused was accepted")
        except redis.ResponseError:
            pass


def batches() -> None:
    values = {f"user:{i}": {"n": i} for i in range(200)}
    contend(lambda url: caches[url].set_many(values | {"other": 1}), 4)
    assert cache.get_many(list(values)) == values and len(cache.keys("user:*")) == 200
    assert cache.delete_pattern("user:*") == 200 and cache.keys("*") == ["other"]
    cache.clear()
    assert r.dbsize() == 0


def redis_dict() -> None:
    dicts = {url: pottery.RedisDict(redis=clients[url], key="dict") for url in URLS}
    d = dicts[URLS[0]]
    d.update({"name": "Alice", "tags": [1, 2], 7: None})
    assert d.pop("tags") == [1, 2] and 7 in d and "tags" not in d and d.to_dict() == {"name": "Alice", 7: None}
    numbers = iter(range(CALLS))
    contend(lambda url: dicts[url].setdefault(f"n{next(numbers)}", url))
    assert len(d) == len(set(dicts[URLS[1]])) == CALLS + 2
    assert pottery.RedisDict({"a": 1}, redis=r, key="new") == {"a": 1}
    d.clear()
    assert not d and not r.exists("dict")


def http_cache() -> None:
    served = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            served.append(self.path)
            self.send_response(302 if self.path == "/old" else 200)
            self.send_header("Location", "/new")
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        base = f"http://127.0.0.1:{server.server_port}"
        backends = [requests_cache.RedisCache(connection=clients[url]) for url in URLS]
        first, second = (requests_cache.CachedSession(backend=backend, expire_after=600) for backend in backends)
        assert not first.get(base + "/old").from_cache
        assert second.get(base + "/old").from_cache and second.get(base + "/new").from_cache
        assert served == ["/old", "/new"] and len(first.cache.redirects) == 1
        second.cache.clear()
        assert len(first.cache.redirects) == 0 and not first.get(base + "/new").from_cache
        server.shutdown()


def outage() -> None:
    """The gateway's cluster loses the answers to atomic updates, and serves all else."""
    cache.set("hits", 0)
    for ignore_key_check in (False, True):
        try:
            cache.incr("hits", ignore_key_check=ignore_key_check)
            raise AssertionError("django-redis has fallen back on GET and SET")
        except redis.ConnectionError:
            pass


for part in sys.argv[1].split(","):
    globals()[part]()
print("ok")
