#!/usr/bin/env python3
"""Prints the writes of a table, as its stream brings them through Kafka: one JSON object per line.

    pip install -r requirements.txt
    ./read_stream.py --brokers kafka1:9092 --topic pegasus.paris.users

The format is drawn in docs/formats/stream.md and docs/formats/mutation.md. Records may come twice, so each partition keeps the place of the last
one taken and drops what is at or below it. When records are missing the program stops: what it has is not complete any more.
"""

import argparse
import base64
import json
import struct
import sys
import time
from collections.abc import Iterator

from confluent_kafka import Consumer, KafkaError, TopicPartition
from crc32c import crc32c

RECORD = struct.Struct(">BBBBB3xiiiIIQIIQI")  # without its checksum
FRAGMENT, FRAGMENT_VERSION = struct.Struct(">III"), 2
ENTRY = struct.Struct(">BBBxQQQI")
ENTRY_KIND, HAND_OVER_KIND, CUT_KIND, LOAD_KIND = 1, 2, 3, 4
OPS = {1: "put", 2: "delete"}
EXPIRY_BASE = 1451606400  # 2016-01-01T00:00:00Z


class Unreadable(Exception):
    pass


class Gap(Exception):
    pass


def checked(data: bytes, what: str) -> bytes:
    """Returns data without the CRC32C at its end."""
    body, (stored,) = data[:-4], struct.unpack(">I", data[-4:])
    if crc32c(body) != stored:
        raise Unreadable(f"checksum of {what} is {crc32c(body):08x}, stored {stored:08x}")
    return body


class Record:
    """One message: a place in the log, the place before it, and a mutation entry."""

    def __init__(self, data: bytes) -> None:
        if len(data) < RECORD.size + 4 or data[0] != 0x9D:
            raise Unreadable("no stream record")
        header = checked(data[: RECORD.size + 4], "the header")
        (_, version, self.kind, _, self.cluster, self.table, self.partition, self.partitions, generation, epoch, index, part,
         prev_epoch, prev_index, prev_part) = RECORD.unpack(header)
        if version != 1 or not ENTRY_KIND <= self.kind <= LOAD_KIND:
            raise Unreadable(f"version {version}, kind {self.kind}: this program reads version 1, kinds 1 to 4")
        self.at = (generation, epoch, index, part)
        self.prev = (generation, prev_epoch, prev_index, prev_part)
        self.body = data[RECORD.size + 4:]


class Fragments:
    """Joins the fragments of the records that were too large for one message. They may repeat and overlap."""

    def __init__(self) -> None:
        self.bodies: dict[tuple[bytes, int, int], bytearray] = {}  # what has arrived without a hole, by header, size and checksum

    def join(self, data: bytes) -> bytes | None:
        """Returns the record that a message is or completes, else None."""
        head = RECORD.size + 4
        if len(data) <= head + FRAGMENT.size or data[1] != FRAGMENT_VERSION:
            return data
        header = checked(data[:head], "the header")
        size, checksum, at = FRAGMENT.unpack_from(data, head)
        body = self.bodies.setdefault((header, size, checksum), bytearray())
        if at <= len(body):
            body += data[head + FRAGMENT.size + len(body) - at:]
        if len(body) < size:
            return None
        self.bodies.clear()
        if crc32c(bytes(body)) != checksum:
            raise Unreadable("the fragments of a record have another checksum than the record")
        header = header[:1] + b"\x01" + header[2:]
        return header + struct.pack(">I", crc32c(header)) + bytes(body)


class Reader:
    """The rule of docs/formats/stream.md for one partition. It begins with the first record that it sees."""

    def __init__(self) -> None:
        self.last: tuple[int, int, int, int] | None = None
        self.timeline: tuple[int, ...] | None = None  # of the last record: its id, and the index at which it began

    def takes(self, r: Record, timelines: list[tuple[int, ...]]) -> bool:
        if self.last is not None:
            shared = min(r.at[2], self.last[2])
            comparable = self.timeline and r.at[:2] == self.last[:2] and shared >= max(self.timeline[1], r.prev[2])
            if comparable and [t for t in timelines if t[1] <= shared][-1:] != [self.timeline]:
                raise Gap(f"partition {r.partition}: record {r.at} is from another history than {self.last}: the source was rolled back")
            if r.at <= self.last:
                return False
            new_epoch = r.at[1] != self.last[1] and r.kind != HAND_OVER_KIND
            if r.at[0] != self.last[0] or new_epoch or r.prev > self.last:
                raise Gap(f"partition {r.partition}: record {r.at} follows {r.prev}, but {self.last} was the last one")
        self.last = r.at
        self.timeline = timelines[-1] if timelines else None
        return True


def uvarint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while True:
        b = data[at]
        at += 1
        value |= (b & 0x7F) << shift
        shift += 7
        if b < 0x80:
            return value, at


def mutations(entry: bytes) -> Iterator[tuple[int, int, int, bytes, bytes]]:
    """Yields (op, expiry, timetag, key, value) of a mutation entry."""
    data = checked(entry, "the entry")
    magic, version, _, _, _, _, batches = ENTRY.unpack_from(data)
    if magic != 0x9E or version != 1:
        raise Unreadable(f"magic 0x{magic:02x}, version {version}: no mutation entry of version 1")
    at = ENTRY.size
    for _ in range(batches):
        at += 8  # the stamp of the request
        for _ in range(3):  # client id, client sequence, key id
            _, at = uvarint(data, at)
        count, at = uvarint(data, at)
        for _ in range(count):
            op, expiry, timetag = struct.unpack_from(">BIQ", data, at)
            at += 13
            key_length, at = uvarint(data, at)
            value_length, at = uvarint(data, at)
            key, at = data[at:at + key_length], at + key_length
            value, at = data[at:at + value_length], at + value_length
            yield op, expiry, timetag, key, value


def text(data: bytes) -> str | dict[str, str]:
    """Bytes as text where they are text, else in base64."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def lines(r: Record) -> Iterator[dict[str, object]]:
    """The JSON objects of a record."""
    if r.kind in (HAND_OVER_KIND, CUT_KIND):  # they hold no row
        return
    generation, epoch, index, part = r.at
    if r.kind == LOAD_KIND:  # its rows are in the set, and in no record
        load = json.loads(r.body)
        yield {"partition": r.partition, "generation": generation, "epoch": epoch, "index": index, "part": part, "op": "load",
               "set": load["from"], "written_micros": load["timetag"] >> 8, "cluster": load["timetag"] >> 1 & 0x7F}
        return
    for op, expiry, timetag, key, value in mutations(r.body):
        (hash_length,) = struct.unpack_from(">H", key)
        out = {"partition": r.partition, "generation": generation, "epoch": epoch, "index": index, "part": part, "op": OPS[op],
               "hash_key": text(key[2:2 + hash_length]), "sort_key": text(key[2 + hash_length:]),
               "written_micros": timetag >> 8, "cluster": timetag >> 1 & 0x7F}
        if op == 1:
            out["value"] = text(value)
        if expiry:
            out["expires_unix"] = EXPIRY_BASE + expiry
        yield out


def main() -> None:
    parser = argparse.ArgumentParser(description="Prints the writes of a table that is published to a Kafka topic.")
    parser.add_argument("--brokers", required=True, help="HOST:PORT,...")
    parser.add_argument("--topic", required=True)
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of librdkafka: security.protocol=SASL_SSL")
    parser.add_argument("--stop-when-idle", type=float, metavar="SECONDS", help="end when nothing has come for so long")
    args = parser.parse_args()
    # No consumer group: the place is kept by position, here in memory only. A program that must not lose its place keeps the position
    # of each partition with what it makes of the records, and looks for it in the topic when it starts.
    settings = {"bootstrap.servers": args.brokers, "group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": False}
    settings.update(s.split("=", 1) for s in args.set)
    consumer = Consumer(settings)
    try:
        topic = consumer.list_topics(args.topic, timeout=30).topics[args.topic]
        if topic.error is not None:
            raise SystemExit(f"topic {args.topic}: {topic.error}")
        consumer.assign([TopicPartition(args.topic, p, 0) for p in topic.partitions])
        readers = {p: Reader() for p in topic.partitions}
        fragments = {p: Fragments() for p in topic.partitions}
        last = time.monotonic()
        while args.stop_when_idle is None or time.monotonic() - last < args.stop_when_idle:
            message = consumer.poll(0.2)
            if message is None:
                continue
            if message.error():
                if message.error().code() == KafkaError._PARTITION_EOF or message.error().retriable():
                    continue
                raise SystemExit(str(message.error()))
            last = time.monotonic()
            try:
                data = fragments[message.partition()].join(message.value())
                if data is None:
                    continue
                record = Record(data)
                timelines = list(struct.iter_unpack(">QQ", dict(message.headers() or []).get("timelines", b"")))
                if readers[message.partition()].takes(record, timelines):
                    for line in lines(record):
                        print(json.dumps(line), flush=True)
            except (Unreadable, Gap) as e:
                raise SystemExit(f"partition {message.partition()}, offset {message.offset()}: {e}")
    finally:
        consumer.close()


if __name__ == "__main__":
    try:
        main()
    except (KeyboardInterrupt, BrokenPipeError):
        sys.exit(0)
