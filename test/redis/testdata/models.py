"""Uses the hash models of redis-om, without RediSearch, at the address in the argument."""

import sys
import time

from redis_om import Field, HashModel, get_redis_connection

connection = get_redis_connection(url=f"redis://{sys.argv[1]}/0")


class Login(HashModel, index=True):
    name: str
    code: str | None = Field(default=None, expire=2)
    token: str | None = Field(default=None, expire=7200)

    class Meta:
        database = connection


login = Login(name="Alice", code="123456", token="t").save()
login.expire(1800)
left = connection.httl(login.key(), "name", "token")
assert left[0] == -1 and 7000 < left[1] <= 7201, f"name and token have {left} s left"

deadline = time.monotonic() + 60
while Login.get(login.pk).code is not None:
    assert time.monotonic() < deadline, "the code has not expired"
    time.sleep(0.05)

found = Login.get(login.pk)
assert (found.name, found.token) == ("Alice", "t"), found
found.update(name="Bob")
assert Login.get(login.pk).name == "Bob"
assert found.field_ttl("name") == -1
assert 7000 < found.field_ttl("token") <= 7201
assert 1600 < connection.ttl(login.key()) <= 1801
assert list(Login.all_pks()) == [login.pk]
assert Login.delete(login.pk) == 1
assert not connection.exists(login.key())
print("ok")
