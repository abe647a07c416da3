"""A relay that breaks inference on a real engine while its health checks keep passing."""

import contextlib
import enum
import re
import socket
import socketserver
import threading
import time
from collections.abc import Iterator

INFERENCE = re.compile(rb"POST \S*/completions ")
ERROR_BODY = b'{"error":{"message":"Internal server error","type":"server_error","code":500}}'
ERROR = b"HTTP/1.1 500 Internal Server Error\r\nContent-Type: application/json\r\nConnection: close\r\n"
ERROR += b"Content-Length: %d\r\n\r\n%s" % (len(ERROR_BODY), ERROR_BODY)
READ_SIZE = 65536


class Fault(enum.Enum):
    ERRORS = "return status 500"
    STALL = "do not respond"


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to an engine. While fault is set, inference requests fail or wait."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, address: tuple[str, int], engine: tuple[str, int]) -> None:
        super().__init__(address, Connection)
        self.engine = engine
        self.fault: Fault | None = None
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Connection(socketserver.BaseRequestHandler):
    server: Relay
    broken = False  # a request has met the fault

    def handle(self) -> None:
        with contextlib.suppress(OSError), socket.create_connection(self.server.engine) as engine:
            for side in (engine, self.request):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.forward_responses, args=(engine,), daemon=True).start()
            self.forward_requests(engine)
            engine.shutdown(socket.SHUT_RDWR)

    def forward_requests(self, engine: socket.socket) -> None:
        # Gateways do not pipeline, so each request begins a read.
        for data in read_all(self.request):
            if INFERENCE.match(data) and self.server.fault is Fault.ERRORS:
                self.broken = True
                self.request.sendall(ERROR)
                for _ in read_all(self.request):  # until the gateway closes the connection
                    pass
                return
            if INFERENCE.match(data) and self.server.fault is Fault.STALL:
                self.stall(data)
                return
            engine.sendall(data)

    def stall(self, data: bytes) -> None:
        """Holds a request until the repair. It then gets a new connection, since the engine closes idle ones."""
        self.broken = True
        while self.server.fault is Fault.STALL:
            time.sleep(0.1)
        self.broken = False
        with socket.create_connection(self.server.engine) as engine:
            threading.Thread(target=self.forward_responses, args=(engine,), daemon=True).start()
            engine.sendall(data)
            self.forward_requests(engine)
            engine.shutdown(socket.SHUT_RDWR)

    def forward_responses(self, engine: socket.socket) -> None:
        with contextlib.suppress(OSError):
            for data in read_all(engine):
                self.request.sendall(data)
        if not self.broken:  # otherwise the engine has only closed a connection that it takes for idle
            with contextlib.suppress(OSError):
                self.request.shutdown(socket.SHUT_RDWR)


def read_all(source: socket.socket) -> Iterator[bytes]:
    while data := source.recv(READ_SIZE):
        yield data
