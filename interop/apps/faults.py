"""A proxy that mishandles commits, and its control. clients/README.md describes both."""

import json
import ssl
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

from servers import Servers

# A status and a body. None breaks the connection.
Reply = tuple[int, bytes] | None

FAULTS = (
    "lose-response",
    "lose-request",
    "bad-gateway",
    "unavailable",
    "duplicate",
    "delay",
)


def error_body(code: str, retryable: bool) -> bytes:
    error = {"code": code, "message": f"injected {code}", "retryable": retryable}
    return json.dumps({"error": error}).encode()


@contextmanager
def serve(
    respond: Callable[[str, bytes], Reply], tls: ssl.SSLContext | None = None
) -> Iterator[str]:
    """Answers each request by `respond(path, body)`, and yields the server's URL."""

    class Handler(BaseHTTPRequestHandler):
        disable_nagle_algorithm = True

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            if reply := respond(self.path, body):
                status, body = reply
                kind = "application/json" if body.startswith(b"{") else "text/html"
                self.send_response(status)
                self.send_header("Content-Type", kind)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        do_GET = do_POST

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(
                server.socket, server_side=True, do_handshake_on_connect=False
            )
        Thread(target=server.serve_forever, args=(0.02,)).start()
        try:
            yield f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


class Faults:
    url: str

    def __init__(self, servers: Servers) -> None:
        self.pending: deque[str] = deque()
        self._servers = servers
        self._delayed: list[tuple[str, bytes]] = []

    def control(self, path: str, _: bytes) -> Reply:
        match path.split("/")[1:]:
            case ["kill", node]:
                self._servers.kill(int(node))
            case ["start", node]:
                self._servers.start(int(node))
            case ["fault", fault] if fault in FAULTS:
                self.pending.append(fault)
            case ["faults"]:
                return 200, b"%d" % (len(self.pending) + len(self._delayed))
            case _:
                return 404, b"unknown request"
        return 200, b""

    def proxy(self, path: str, body: bytes) -> Reply:
        if path.startswith("/api/v1/commit"):
            with suppress(IndexError):
                return self._mishandle(self.pending.popleft(), path, body)
        reply = self._deliver(path, body)
        while path.startswith("/api/v1/outcome") and self._delayed:
            self._deliver(*self._delayed.pop())
        return reply

    def _mishandle(self, fault: str, path: str, body: bytes) -> Reply:
        if fault == "duplicate":
            with ThreadPoolExecutor() as pool:
                return list(pool.map(self._deliver, [path] * 2, [body] * 2))[1]
        if fault == "delay":
            self._delayed.append((path, body))
        elif fault != "lose-request":
            self._deliver(path, body)
        return {
            "bad-gateway": (502, b"<h1>502 Bad Gateway</h1>"),
            "unavailable": (503, error_body("unavailable", True)),
        }.get(fault)

    def _deliver(self, path: str, body: bytes) -> Reply:
        url = f"https://{self._servers.proxy}{path}"
        response = self._servers.http.post(
            url, content=body, headers={"Content-Type": "application/json"}
        )
        return response.status_code, response.content
