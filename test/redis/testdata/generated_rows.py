"""Usage: generated_rows.py DESCRIPTION URL PASSWORD"""

import sys

from generated_calls import Operations

operations = Operations(sys.argv[1])
call = operations.at(*sys.argv[2:])
name = {"hash_key": "alice", "sort_key": "name"}
binary = {"base64": "/wA="}

tag = call("put", **name, body=b"\xff\x00", ttl=600, status=204).headers["ETag"]
assert call("get", **name).parsed.payload.read() == b"\xff\x00"
assert call("head", **name).headers["ETag"] == tag
call("get", **name, if_none_match=tag, status=304)
tag = call("put", **name, body=b"Alice", if_match=tag, status=204).headers["ETag"]
assert call("delete", **name, if_match='"0"', status=412).parsed.code == "condition_failed"

visits = {"hash_key": "alice", "sort_key": "visits"}
assert call("increment", body={**visits, "by": 2**62, "ttl_on_create": 600}).parsed.value == 2**62
assert "Pegasus-Expires" in call("head", **visits).headers

conditions = [{"sort_key": "name", "etag": tag}, {"sort_key": "city", "exists": False}]
write = {"hash_key": "alice", "rows": [{"sort_key": "city", "value": binary}], "delete": ["visits"]}
call("putRows", body={**write, "conditions": conditions}, status=204)
call("putRows", body={**write, "conditions": conditions}, status=412)

rows = call("getRows", body={"hash_key": "alice", "sort_keys": ["name", "city", "visits"]}).parsed.rows
assert [rows[0].value, rows[1].value.base64, len(rows)] == ["Alice", "/wA=", 2]
assert call("batchGet", body={"keys": [name, visits]}).parsed.values == ["Alice", None]
first = call("range", body={"hash_key": "alice", "limit": 1}).parsed
assert call("range", body={"hash_key": "alice", "after": first.next_}).parsed.rows[0].value == "Alice"

page = call("scan", body={"limit": 1}).parsed
rows = page.rows
while page.next_:
    page = call("scan", body={"limit": 1, "after": page.next_}).parsed
    rows += page.rows
assert [row.sort_key for row in rows] == ["city", "name"]

conditions = [{"sort_key": "city", "value": binary}]
call("deleteRows", body={"hash_key": "alice", "sort_keys": ["city"], "conditions": conditions}, status=204)
call("delete", **name, status=204)
assert call("get", **name, status=404).parsed.code == "not_found"
assert call("range", body={"hash_key": "alice"}).parsed.rows == []
operations.finish()
