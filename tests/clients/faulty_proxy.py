"""An HTTP proxy in front of one store on loopback. It drops, delays, repeats and damages requests, and models a slow link.

Owns: the faults, their choice from a seed, the link, and the list of requests that it has seen.
Does not own: the store (other_stores.py).
Invariant: without a fault, every byte passes unchanged, including the Host header, so signatures stay valid.
"""

import asyncio
import contextlib
import random
import ssl
import threading
import time
from collections import Counter
from collections.abc import Callable, Coroutine
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Self
from urllib.parse import parse_qs, unquote

from server import free_ports

PIECE_BYTES = 64 << 10
BUFFER_BYTES = 1 << 20
DELAY_SECONDS_MAX = 0.5
LATE_SECONDS_MAX = 2.0
# A timer fires late. The link may catch up by this much, or one stream could never fill it.
LINK_BURST_SECONDS = 0.005
BROKEN = (OSError, asyncio.IncompleteReadError)


class Fault(Enum):
    # The connection breaks before the store sees the request, or after it has answered.
    DROP_BEFORE = auto()
    DROP_AFTER = auto()
    # The connection breaks in the middle of a body.
    CUT_REQUEST = auto()
    CUT_RESPONSE = auto()
    DELAY = auto()
    # The connection breaks, and the store gets the request later.
    LATE = auto()
    # The request is answered, and the store gets it again later.
    REPEAT = auto()
    # 503 SlowDown, 507, and 403.
    THROTTLE = auto()
    FULL = auto()
    DENY = auto()
    # One bit in the middle of a body flips.
    FLIP_REQUEST = auto()
    FLIP_RESPONSE = auto()
    # The request, or its response, waits for `release`.
    HOLD_BEFORE = auto()
    HOLD_AFTER = auto()


REFUSALS = {Fault.THROTTLE: (503, "SlowDown"), Fault.FULL: (507, "XMinioStorageFull"), Fault.DENY: (403, "AccessDenied")}
# The faults after which a request has had its effect, or will never have it.
UNRELIABLE = (Fault.DROP_BEFORE, Fault.DROP_AFTER, Fault.CUT_REQUEST, Fault.CUT_RESPONSE, Fault.DELAY, Fault.THROTTLE)


@dataclass
class Request:
    method: str
    path: str
    query: dict[str, list[str]]
    # The names are in lower case.
    headers: dict[str, str]
    body_bytes: int
    fault: Fault | None = None
    # The status of the store's first response, once there is one.
    status: int | None = None
    response_bytes: int = 0

    @property
    def key(self) -> str:
        return self.path[1:].partition("/")[2]


@dataclass
class Link:
    """One direction of a link, which all connections share. It has no packet loss and no slow start."""

    bits_per_second: float
    free_at: float = field(default=0.0, init=False)

    async def carry(self, count: int) -> None:
        now = time.monotonic()
        self.free_at = max(self.free_at, now - LINK_BURST_SECONDS) + count * 8 / self.bits_per_second
        await asyncio.sleep(self.free_at - now)


class FaultyProxy:
    """Runs in a thread of its own, as a context manager. With `tls`, clients use HTTPS and the store still gets HTTP."""

    def __init__(self, store_port: int, seed: int = 0, tls: ssl.SSLContext | None = None):
        self.store_port, self.seed, self.tls = store_port, seed, tls
        [self.port] = free_ports(1)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        self.requests: list[Request] = []
        # Chooses the fault of each request. It runs in the proxy's thread.
        self.rule: Callable[[Request], Fault | None] = lambda request: None
        # If set, late and repeated requests wait for `release` instead of a random time.
        self.holds_late_requests = False
        self._round_trip_seconds = 0.0
        self._uplink = self._downlink = None
        self._attempts = Counter()
        self._connections: set[asyncio.Task] = set()
        self._late: set[asyncio.Task] = set()
        self._released = asyncio.Event()
        self._listener = None
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        self.come_up()
        return self

    def __exit__(self, *_) -> None:
        self.go_down()
        self._run(_cancel(self._late))
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def fail_randomly(self, share: float, faults: tuple[Fault, ...] = UNRELIABLE) -> None:
        """The same seed gives the same fault to the nth attempt of a request, in whatever order requests arrive."""

        def choose(request: Request) -> Fault | None:
            name = f"{request.method} {request.path} {sorted(request.query)} {request.query.get('partNumber')}"
            self._attempts[name] += 1
            chance = random.Random(f"{self.seed} {name} {self._attempts[name]}")
            return chance.choice(faults) if chance.random() < share else None

        self.rule = choose

    def fail_next(self, fault: Fault, matches: Callable[[Request], bool]) -> list[Request]:
        """Gives the fault to the next request that matches, and to no other. Returns a list that will get that request."""
        hit = []

        def choose(request: Request) -> Fault | None:
            if hit or not matches(request):
                return None
            hit.append(request)
            return fault

        self.rule = choose
        return hit

    def heal(self) -> None:
        """Ends all faults. Returns when the store has answered the late requests."""
        self.rule = lambda request: None
        self.come_up()
        self.release()

    def release(self) -> None:
        """Lets the held requests and responses go on. Returns when the store has answered the late requests."""

        async def release() -> None:
            self._released.set()
            self._released = asyncio.Event()
            await asyncio.gather(*self._late)

        self._run(release())

    def go_down(self) -> None:
        """Breaks all connections, and refuses new ones."""

        async def close() -> None:
            if self._listener:
                self._listener.close()
                self._listener = None
            await _cancel(self._connections)

        self._run(close())

    def come_up(self) -> None:
        if not self._listener:
            listen = asyncio.start_server(self._serve, "127.0.0.1", self.port, ssl=self.tls, limit=BUFFER_BYTES, backlog=1024)
            self._listener = self._run(listen)

    def limit_link(self, bits_per_second: float, round_trip_seconds: float) -> None:
        self._uplink, self._downlink = Link(bits_per_second), Link(bits_per_second)
        self._round_trip_seconds = round_trip_seconds

    def _run(self, work: Coroutine):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._connections.add(asyncio.current_task())
        store = _StoreConnection(self.store_port)
        try:
            # The handshakes of TCP and TLS.
            await asyncio.sleep(self._round_trip_seconds * (2 if self.tls else 1))
            while await self._exchange(reader, writer, store):
                pass
        except (*BROKEN, asyncio.CancelledError):
            pass
        finally:
            self._connections.discard(asyncio.current_task())
            store.close()
            writer.close()

    async def _exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, store: "_StoreConnection") -> bool:
        """Passes one request and its response. Returns whether the connection stays open."""
        request, head, body = await self._receive(reader, writer)
        fault = request.fault = self.rule(request)
        chance = random.Random(f"{self.seed} {len(self.requests)}")
        self.requests.append(request)
        match fault:
            case Fault.DROP_BEFORE:
                return False
            case Fault.CUT_REQUEST:
                await store.send((head + body)[: len(head) + len(body) // 2 - 1])
                return False
            case Fault.LATE:
                self._send_later(request, head + body, chance)
                return False
            case Fault.THROTTLE | Fault.FULL | Fault.DENY:
                await self._respond(writer, _refusal(request, *REFUSALS[fault]))
                return True
            case Fault.DELAY:
                await asyncio.sleep(chance.uniform(0, DELAY_SECONDS_MAX))
            case Fault.HOLD_BEFORE:
                await self._released.wait()
            case Fault.FLIP_REQUEST:
                body = _flip(body)
        response_head, response_body = await store.ask(request, head + body)
        match fault:
            case Fault.DROP_AFTER:
                return False
            case Fault.CUT_RESPONSE:
                await self._respond(writer, (response_head + response_body)[: len(response_head) + len(response_body) // 2 - 1])
                return False
            case Fault.REPEAT:
                self._send_later(request, head + body, chance)
            case Fault.HOLD_AFTER:
                await self._released.wait()
            case Fault.FLIP_RESPONSE:
                response_body = _flip(response_body)
        await self._respond(writer, response_head + response_body)
        return store.is_open

    async def _receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> tuple[Request, bytes, bytes]:
        head = await reader.readuntil(b"\r\n\r\n")
        (method, target, _), headers = _parse(head)
        if headers.get("expect", "").lower() == "100-continue":
            await asyncio.sleep(self._round_trip_seconds)
            writer.write(b"HTTP/1.1 100 Continue\r\n\r\n")
        if self._uplink:
            await self._uplink.carry(len(head))
        body = await _read_body(reader, headers, self._uplink)
        await asyncio.sleep(self._round_trip_seconds / 2)
        path, _, query = target.partition("?")
        return Request(method, unquote(path), parse_qs(query, keep_blank_values=True), headers, len(body)), head, body

    async def _respond(self, writer: asyncio.StreamWriter, response: bytes) -> None:
        await asyncio.sleep(self._round_trip_seconds / 2)
        for start in range(0, len(response), PIECE_BYTES):
            piece = response[start : start + PIECE_BYTES]
            if self._downlink:
                await self._downlink.carry(len(piece))
            writer.write(piece)
            await writer.drain()

    def _send_later(self, request: Request, message: bytes, chance: random.Random) -> None:
        released = self._released
        seconds = None if self.holds_late_requests else chance.uniform(0, LATE_SECONDS_MAX)

        async def send() -> None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(released.wait(), seconds)
            with contextlib.closing(_StoreConnection(self.store_port)) as store, contextlib.suppress(*BROKEN):
                await store.ask(request, message)

        task = asyncio.create_task(send())
        self._late.add(task)
        task.add_done_callback(self._late.discard)


class _StoreConnection:
    def __init__(self, port: int):
        self.port = port
        self.reader = self.writer = None

    @property
    def is_open(self) -> bool:
        return self.writer is not None

    async def send(self, message: bytes) -> None:
        if not self.is_open or self.reader.at_eof():
            self.close()
            self.reader, self.writer = await asyncio.open_connection("127.0.0.1", self.port, limit=BUFFER_BYTES)
        self.writer.write(message)

    async def ask(self, request: Request, message: bytes) -> tuple[bytes, bytes]:
        """Returns the head and the body of the response."""
        await self.send(message)
        status = 100
        while status == 100:
            head = await self.reader.readuntil(b"\r\n\r\n")
            first_line, headers = _parse(head)
            status = int(first_line[1])
        has_body = request.method != "HEAD" and status not in (204, 304)
        body = await _read_body(self.reader, headers, None) if has_body else b""
        if request.status is None:
            request.status, request.response_bytes = status, len(body)
        if headers.get("connection", "").lower() == "close":
            self.close()
        return head, body

    def close(self) -> None:
        if self.writer:
            self.writer.close()
        self.reader = self.writer = None


def _parse(head: bytes) -> tuple[list[str], dict[str, str]]:
    first_line, *lines = head.decode("latin-1").split("\r\n")[:-2]
    fields = (line.partition(":") for line in lines)
    return first_line.split(" ", 2), {name.lower(): value.strip() for name, _, value in fields}


async def _read_body(reader: asyncio.StreamReader, headers: dict[str, str], link: Link | None) -> bytes:
    """Returns a body as it was sent, with the framing of its chunks."""
    pieces = []

    async def read(count: int) -> None:
        for start in range(0, count, PIECE_BYTES):
            pieces.append(await reader.readexactly(min(PIECE_BYTES, count - start)))
            if link:
                await link.carry(len(pieces[-1]))

    async def read_line() -> bytes:
        pieces.append(await reader.readuntil(b"\r\n"))
        return pieces[-1]

    if "chunked" in headers.get("transfer-encoding", "").lower():
        while size := int((await read_line()).partition(b";")[0], 16):
            await read(size + 2)
        while await read_line() != b"\r\n":
            pass
    else:
        await read(int(headers.get("content-length", "0")))
    return b"".join(pieces)


def _refusal(request: Request, status: int, code: str) -> bytes:
    body = f"<Error><Code>{code}</Code><Message>The proxy refused the request.</Message></Error>"
    head = f"HTTP/1.1 {status} {code}\r\nContent-Type: application/xml\r\nContent-Length: {len(body)}\r\n\r\n"
    return (head if request.method == "HEAD" else head + body).encode()


def _flip(body: bytes) -> bytes:
    flipped = bytearray(body)
    if flipped:
        flipped[len(body) // 2] ^= 1
    return bytes(flipped)


async def _cancel(tasks: set[asyncio.Task]) -> None:
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
