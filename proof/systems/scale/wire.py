"""A connection that sends one request at a time, in the flexible versions of Kafka's protocol.

Counting locks per request needs a client that sends nothing by itself. librdkafka fetches ahead, sends heartbeats,
and has no fetch sessions.
"""

import io
import socket
import struct
import time
from enum import IntEnum
from typing import Any

from harness.waiting import PATIENCE_SECONDS

NULL = b"\0"
NO_TAGGED_FIELDS = b"\0"
UUID_BYTES = 16


class Api(IntEnum):
    PRODUCE = 0
    FETCH = 1
    METADATA = 3
    OFFSET_COMMIT = 8
    FIND_COORDINATOR = 10
    SASL_HANDSHAKE = 17
    INIT_PRODUCER_ID = 22
    SASL_AUTHENTICATE = 36
    SHARE_GROUP_HEARTBEAT = 76
    SHARE_FETCH = 78


def int8(value: int) -> bytes:
    return struct.pack(">b", value)


def int16(value: int) -> bytes:
    return struct.pack(">h", value)


def int32(value: int) -> bytes:
    return struct.pack(">i", value)


def int64(value: int) -> bytes:
    return struct.pack(">q", value)


def varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + varint(value >> 7)


def blob(value: bytes) -> bytes:
    return varint(len(value) + 1) + value


def string(value: str) -> bytes:
    return blob(value.encode())


def array(*elements: bytes) -> bytes:
    return varint(len(elements) + 1) + b"".join(elements)


def structure(*fields: bytes) -> bytes:
    return b"".join(fields) + NO_TAGGED_FIELDS


def record_batch(producer_id: int, producer_epoch: int, sequence: int, value: bytes = b"x") -> bytes:
    """Returns an uncompressed batch with one record."""
    # Attributes, timestamp delta, offset delta, null key, value, and no headers. Zigzag encoding doubles the lengths.
    fields = bytes([0, 0, 0, 1]) + varint(2 * len(value)) + value + bytes([0])
    record = varint(2 * len(fields)) + fields
    return batch_of(record, producer=(producer_id, producer_epoch, sequence))


def batch_of(
    body: bytes, *, count: int = 1, attributes: int = 0, producer: tuple[int, int, int] = (-1, -1, -1)
) -> bytes:
    """Returns a batch with these encoded records. `producer` has its id, epoch and sequence number."""
    now_ms = time.time_ns() // 1_000_000
    checked = struct.pack(">hiqqqhii", attributes, count - 1, now_ms, now_ms, *producer, count) + body
    # No leader epoch, and format version 2.
    batch = struct.pack(">ibI", -1, 2, crc32c(checked)) + checked
    return int64(0) + int32(len(batch)) + batch


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


class Response:
    """Reads the fields of a response in their order."""

    def __init__(self, api: Api, frame: bytes) -> None:
        self.api = api
        self.fields = io.BytesIO(frame)

    def unpack(self, layout: str) -> tuple[Any, ...]:
        """Returns fields of fixed size, given in the notation of `struct`."""
        return struct.unpack(f">{layout}", self.fields.read(struct.calcsize(f">{layout}")))

    def varint(self) -> int:
        byte = self.fields.read(1)[0]
        return byte if byte < 0x80 else byte & 0x7F | self.varint() << 7

    def length(self) -> int:
        """Returns the length of an array or a string, which is 0 for null."""
        return max(self.varint() - 1, 0)

    def blob(self) -> bytes:
        return self.fields.read(self.length())

    def skip_tagged_fields(self) -> None:
        for _ in range(self.varint()):
            self.varint()
            self.fields.read(self.varint())

    def check_error(self) -> None:
        """Reads an error code. Raises OSError unless it is 0, so that `until` retries the request."""
        (code,) = self.unpack("h")
        if code:
            raise OSError(f"{self.api.name} failed with error code {code}")

    def check_throttle(self) -> None:
        (throttle_ms,) = self.unpack("i")
        assert throttle_ms == 0, f"{self.api.name} was throttled for {throttle_ms} ms"

    def enter_partition(self, *, has_topic_id: bool) -> bool:
        """Advances to the error code of the only partition of the only topic. Returns false if there is no topic."""
        if not self.length():
            return False
        self.fields.read(UUID_BYTES if has_topic_id else self.length())
        _partition_count, _index = self.length(), self.unpack("i")
        return True


class Connection:
    """Authenticates with SASL/PLAIN, and uses the user's name as its client id."""

    def __init__(self, address: str, user: str, password: str) -> None:
        host, port = address.split(":")
        self.user = user
        self.socket = socket.create_connection((host, int(port)), PATIENCE_SECONDS)
        self.responses = self.socket.makefile("rb")

        # This API has no flexible version.
        self.exchange(Api.SASL_HANDSHAKE, 1, int16(len("PLAIN")) + b"PLAIN").check_error()
        self.call(Api.SASL_AUTHENTICATE, 2, string(f"\0{user}\0{password}")).check_error()

    def call(self, api: Api, version: int, *fields: bytes) -> Response:
        response = self.exchange(api, version, NO_TAGGED_FIELDS + structure(*fields))
        response.skip_tagged_fields()
        return response

    def exchange(self, api: Api, version: int, body: bytes) -> Response:
        correlation_id = int32(0)
        request = int16(api) + int16(version) + correlation_id + int16(len(self.user)) + self.user.encode() + body
        self.socket.sendall(int32(len(request)) + request)

        frame = self.responses.read(int.from_bytes(self.responses.read(4)))
        assert frame, f"the broker closed the connection at {api.name}"
        return Response(api, frame[len(correlation_id) :])
