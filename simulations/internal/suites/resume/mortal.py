"""A relay in front of a real engine that dies after a chosen event of a stream."""

import contextlib
import re
import socket
import socketserver
import threading
from collections.abc import Callable
from dataclasses import dataclass

from harness.breakable import read_all

STREAM = re.compile(rb'"stream": ?true')
EVENT_END = re.compile(rb"\n\n")


@dataclass
class Fuse:
    """Shared by the relays of a region. The next one to relay a stream dies after so many events."""

    events: int = 0  # 0 if none is to die
    relayed: int = 0  # by all relays


class Relay(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, address: tuple[str, int], engine: tuple[str, int], fuse: Fuse, kill: Callable[[], None]) -> None:
        """kill is called when the relay dies."""
        super().__init__(address, Connection)
        self.engine = engine
        self.fuse = fuse
        self.kill = kill
        self.clients: list[socket.socket] = []
        self.dead = False
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def close(self) -> None:
        """Closes the port and all connections, as the end of a process does."""
        self.dead = True
        self.shutdown()
        self.server_close()
        for client in self.clients:
            with contextlib.suppress(OSError):
                client.shutdown(socket.SHUT_RDWR)


class Connection(socketserver.BaseRequestHandler):
    server: Relay
    streams = False  # the latest request asks for a stream

    def handle(self) -> None:
        self.server.clients.append(self.request)
        with contextlib.suppress(OSError), socket.create_connection(self.server.engine) as engine:
            for side in (engine, self.request):
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.forward_responses, args=(engine,), daemon=True).start()
            for data in read_all(self.request):
                self.streams = bool(STREAM.search(data))
                engine.sendall(data)
            engine.shutdown(socket.SHUT_RDWR)

    def forward_responses(self, engine: socket.socket) -> None:
        fuse = self.server.fuse
        with contextlib.suppress(OSError):
            for data in read_all(engine):
                for end in EVENT_END.finditer(data) if self.streams else ():
                    fuse.relayed += 1
                    if fuse.relayed == fuse.events:
                        self.request.sendall(data[: end.end()])
                        self.server.kill()
                        self.server.close()
                        return
                self.request.sendall(data)
            self.request.shutdown(socket.SHUT_RDWR)
