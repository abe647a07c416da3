"""Checks that two teams which give different images the same name each get an answer about their own.

The pod also reports cached tokens, of which each team must see only its own.
"""

import base64
import io
import json
import shutil
from pathlib import Path
from typing import Any

from openai import APIStatusError
from PIL import Image

from harness.fleet import Failure, Fleet
from suites.vllm.load import connect
from suites.vllm.pod import WEIGHTS, Pod
from suites.vllm.region import MODEL
from suites.vllm.tenants import Gateway

IMAGE_TOKEN = "<empty_output>"  # a special token that the chat template does not use
IMAGE_PIXELS = 28
PATCH_PIXELS = 14

FLAGS = ("--max-model-len", "2048", "--enable-prompt-tokens-details")
ENVIRONMENT = {"PLAINCPU_STEP_SECONDS": "0.01"}


def write_vision_model(folder: Path) -> Path:
    """Describes a LLaVA model around the text model. It needs no weights: a paced worker reads the pixels."""
    folder.mkdir()
    for name in ("tokenizer.json", "tokenizer_config.json"):
        shutil.copy(WEIGHTS / name, folder)
    vocabulary = json.loads((WEIGHTS / "tokenizer.json").read_text())["model"]["vocab"]
    files = {
        "config.json": {
            "architectures": ["LlavaForConditionalGeneration"],
            "model_type": "llava",
            "image_token_index": vocabulary[IMAGE_TOKEN],
            "text_config": json.loads((WEIGHTS / "config.json").read_text()) | {"num_hidden_layers": 1},
            "vision_config": {
                "model_type": "clip_vision_model",
                "image_size": IMAGE_PIXELS,
                "patch_size": PATCH_PIXELS,
            },
        },
        "preprocessor_config.json": {
            "image_processor_type": "CLIPImageProcessor",
            "size": {"shortest_edge": IMAGE_PIXELS},
            "crop_size": {"height": IMAGE_PIXELS, "width": IMAGE_PIXELS},
        },
        "processor_config.json": {
            "processor_class": "LlavaProcessor",
            "image_token": IMAGE_TOKEN,
            "patch_size": PATCH_PIXELS,
            "num_additional_image_tokens": 1,
            "vision_feature_select_strategy": "default",
        },
    }
    for name, content in files.items():
        (folder / name).write_text(json.dumps(content))
    (folder / "chat_template.jinja").write_text(
        "{% for message in messages %}{% for part in message['content'] %}"
        f"{{{{ '{IMAGE_TOKEN}' if part['type'] == 'image' else part['text'] }}}}"
        "{% endfor %}{% endfor %}"
    )
    return folder


def image_url(color: str) -> dict[str, str]:
    data = io.BytesIO()
    Image.new("RGB", (IMAGE_PIXELS, IMAGE_PIXELS), color).save(data, "PNG")
    return {"url": "data:image/png;base64," + base64.b64encode(data.getvalue()).decode()}


def color_seen(url: str, token: str, name: str, color: str | None) -> str:
    """Sends an image with a name, or only the name. Returns the model's answer, or "refused"."""
    image = {"type": "image_url", "uuid": name, "image_url": image_url(color) if color else None}
    messages: Any = [{"role": "user", "content": [image, {"type": "text", "text": "Which color is this?"}]}]
    try:
        with connect(url, token) as client:
            response = client.chat.completions.create(model=MODEL, messages=messages, max_tokens=1)
    except APIStatusError:
        return "refused"
    return str(response.choices[0].message.content).strip()


def check_counts(gateway: Gateway) -> str:
    """The gateway must measure that vLLM obeys the salt, and then show a team its own hits on each API."""
    text = "Read this." + " word" * 400
    chat: Any = [{"role": "user", "content": text}]
    calls: dict[str, Any] = {
        "chat": lambda c: c.chat.completions.create(model=MODEL, messages=chat, max_tokens=1),
        "completions": lambda c: c.completions.create(model=MODEL, prompt="Plain." + text, max_tokens=1),
        "responses": lambda c: c.responses.create(model=MODEL, input="Input." + text, max_output_tokens=1),
    }
    for api, call in calls.items():
        counts = []
        for team in (0, 1, 0, 1):
            with connect(gateway.url, gateway.tokens[team]) as client:
                usage = call(client).usage
            details = usage.input_tokens_details if api == "responses" else usage.prompt_tokens_details
            counts.append(details.cached_tokens if details else 0)
        if any(counts[:2]) or not all(counts[2:]):
            raise Failure(f"two teams sent one text twice in turn to {api}, and saw the hits {counts}")
    return f"own hits shown on {len(calls)} APIs"


def images(fleet: Fleet) -> str:
    pod = Pod(fleet, "vision", fleet.host(2, 1), MODEL, write_vision_model(fleet.folder / "vision-model"))
    pod.start(FLAGS, ENVIRONMENT | {"VLLM_SERVER_DEV_MODE": "1"})
    pod.wait_until_ready()
    gateway = Gateway(fleet, "two-teams", fleet.host(1, 1), [pod])
    gateway.start(["acme", "rival"])

    def take_turns(url: str, name: str) -> list[str]:
        turns = ((0, "red"), (1, None), (1, "blue"), (0, None), (1, None))
        return [color_seen(url, gateway.tokens[team], name, color) for team, color in turns]

    direct, through = take_turns(pod.url, "page-1"), take_turns(gateway.url, "page-2")
    if direct != ["red"] * 5:
        raise Failure(f"vLLM no longer keeps an image by its name alone, so this step proves nothing: {direct}")
    if through != ["red", "refused", "blue", "red", "blue"]:
        raise Failure(f"one team sent a red image and the other a blue one, and the model saw {through}")
    return f"directly: {' '.join(direct)}; through Rhumb: {' '.join(through)}; {check_counts(gateway)}"
