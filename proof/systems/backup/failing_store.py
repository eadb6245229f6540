"""A proxy in front of an S3 server that refuses requests, loses answers and cuts them short."""

import http.client
import random
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class FailingStore(ThreadingHTTPServer):
    """Fails `share` of the requests. `watch` sees each method and path after the store, and before the client."""

    def __init__(self, address: str, store: str, share: float) -> None:
        host, port = address.split(":")
        super().__init__((host, int(port)), Handler)
        self.store, self.share, self.random = store, share, random.Random(1)
        self.faults: Counter[str] = Counter()
        self.watch: Callable[[str, str], None] = lambda _method, _path: None
        # Returns the status with which a request is refused, if it is.
        self.refusal: Callable[[BaseHTTPRequestHandler], int | None] = lambda _request: None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()


class Handler(BaseHTTPRequestHandler):
    server: FailingStore

    def relay(self) -> None:
        proxy = self.server
        fault = proxy.random.choice(["refused", "lost", "cut"]) if proxy.random.random() < proxy.share else "none"
        proxy.faults[fault] += 1
        length = int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        if len(body) < length:
            return
        if status := 503 if fault == "refused" else proxy.refusal(self):
            self.send_error(status)
            return
        store = http.client.HTTPConnection(proxy.store, timeout=60)
        # The header Host stays, because it is signed.
        store.request(self.command, self.path, body, dict(self.headers))
        answer = store.getresponse()
        content = answer.read()
        store.close()
        proxy.watch(self.command, self.path)
        if fault == "lost":
            return
        self.send_response_only(answer.status)
        for name, value in answer.getheaders():
            if name.lower() not in ("transfer-encoding", "connection", "content-length"):
                self.send_header(name, value)
        self.send_header("Content-Length", answer.getheader("Content-Length", str(len(content))))
        self.end_headers()
        self.wfile.write(content[: len(content) // 2] if fault == "cut" else content)

    do_GET = do_PUT = do_HEAD = do_POST = do_DELETE = relay

    def handle(self) -> None:
        # The tests kill clients in the middle of a request.
        with suppress(ConnectionError):
            super().handle()

    def log_message(self, *_: object) -> None:
        pass
