"""A simulated pod for Anthropic's Messages API, which rhumb pod does not serve."""

import contextlib
import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class MessagesPod(ThreadingHTTPServer):
    """Generates max_tokens words for each request, at a fixed pace."""

    def __init__(self, address: tuple[str, int], model: str, token_seconds: float) -> None:
        super().__init__(address, Handler)
        self.model = model
        self.token_seconds = token_seconds
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: MessagesPod

    def log_message(self, *_: Any) -> None:
        pass

    def begin(self, status: int, content_type: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.end_headers()

    def send_json(self, body: Any, status: int = 200) -> None:
        self.begin(status, "application/json")
        self.wfile.write(json.dumps(body).encode())

    def send_event(self, kind: str, **fields: Any) -> None:
        self.wfile.write(f"event: {kind}\ndata: {json.dumps({'type': kind} | fields)}\n\n".encode())

    def do_GET(self) -> None:
        if self.path == "/v1/models":
            self.send_json({"object": "list", "data": [{"id": self.server.model, "object": "model"}]})
        else:
            self.send_json({}, 200 if self.path == "/health" else 404)

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with contextlib.suppress(OSError):  # the gateway has gone
            if self.path != "/v1/messages":
                self.send_json({}, 404)
            elif request.get("stream"):
                self.stream(request["max_tokens"])
            else:
                time.sleep(request["max_tokens"] * self.server.token_seconds)
                self.send_json(self.message(request["max_tokens"]) | {"stop_reason": "max_tokens"})

    def message(self, tokens: int) -> dict[str, Any]:
        content = [{"type": "text", "text": "word " * tokens}] if tokens else []
        usage = {"input_tokens": 1, "output_tokens": tokens}
        return {"id": "1", "type": "message", "role": "assistant", "content": content, "usage": usage}

    def stream(self, tokens: int) -> None:
        self.begin(200, "text/event-stream")
        self.send_event("message_start", message=self.message(0))
        self.send_event("content_block_start", index=0, content_block={"type": "text", "text": ""})
        for _ in range(tokens):
            self.send_event("content_block_delta", index=0, delta={"type": "text_delta", "text": "word "})
            time.sleep(self.server.token_seconds)
        self.send_event("content_block_stop", index=0)
        self.send_event("message_delta", delta={"stop_reason": "max_tokens"}, usage={"output_tokens": tokens})
        self.send_event("message_stop")
