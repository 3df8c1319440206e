"""Exercises the Apache Pegasus Python client: smoke.py HOST:PORT,... TABLE"""
import sys

from pypegasus.base.ttypes import error_types
from pypegasus.pgclient import Pegasus
from pypegasus.utils.tools import ScanOptions
from twisted.internet import defer, task


def expect(what, got, want):
    if got != want:
        raise AssertionError(f"{what}: got {got!r}, want {want!r}")


@defer.inlineCallbacks
def main(_reactor, metas, table):
    c = Pegasus(metas.split(","), table)
    expect("init", (yield c.init()), True)
    expect("set", (yield c.set("python", "a", "1", ttl=1000))[0], 0)
    expect("get", (yield c.get("python", "a")), (0, b"1"))
    expect("ttl", 900 < (yield c.ttl("python", "a"))[1] <= 1000, True)
    expect("multi_set", (yield c.multi_set("python", {"b": "2", "c": "3"}))[0], 0)
    expect("multi_get", (yield c.multi_get("python", {"b", "c"})), (0, {b"b": b"2", b"c": b"3"}))
    expect("sort_key_count", (yield c.sort_key_count("python")), (0, 3))
    expect("remove", (yield c.remove("python", "a"))[0], 0)
    expect("get of a removed row", (yield c.get("python", "a"))[0], error_types.ERR_OBJECT_NOT_FOUND.value)
    scanner, rows = c.get_scanner("python", "a", "z", ScanOptions()), 0
    while (yield scanner.get_next()):
        rows += 1
    expect("scan", rows, 2)
    c.close()
    print("ok")


task.react(main, sys.argv[1:])
