"""A relay in front of an engine that records what each generation was asked and what it wrote."""

import contextlib
import http.client
import json
import socket
import threading
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


@dataclass
class Generation:
    prompt: str
    prefill: str  # the assistant's text that the request continues
    output: str = ""


def text_of(message: dict[str, Any]) -> str:
    content = message["content"]
    return content if isinstance(content, str) else "".join(block.get("text", "") for block in content)


def text_in(line: bytes) -> str:
    """Returns the text in one line of a chat's or a message's stream."""
    if not line.startswith(b"data: {"):
        return ""
    event = json.loads(line[len("data: ") :])
    delta = (event.get("choices") or [event])[0].get("delta", {})
    return str(delta.get("content") or delta.get("text") or "")


class Tap(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, address: tuple[str, int], engine: tuple[str, int]) -> None:
        super().__init__(address, Handler)
        self.engine = engine
        self.generations: list[Generation] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Tap

    def relay(self) -> None:
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        generation = Generation("", "")
        if messages := json.loads(body or "{}").get("messages"):
            generation = Generation(text_of(messages[0]), "".join(map(text_of, messages[1:])))
            self.server.generations.append(generation)
        engine = http.client.HTTPConnection(*self.server.engine)
        with contextlib.suppress(OSError, http.client.HTTPException), contextlib.closing(engine):
            engine.request(self.command, self.path, body, {"Content-Type": "application/json"})
            response = engine.getresponse()
            self.send_response_only(response.status)
            self.send_header("Content-Type", response.headers.get("Content-Type", ""))
            self.end_headers()
            for line in response:
                generation.output += text_in(line)
                self.wfile.write(line)

    do_GET = do_POST = relay
