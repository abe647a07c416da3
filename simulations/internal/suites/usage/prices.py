"""Sets a price and a team's budget, and calculates costs independently of Rhumb."""

import json
import re
import subprocess
from collections.abc import Iterable
from decimal import Decimal
from typing import Any

from harness.fleet import ADMIN_PORT, Fleet

TEAM = "research"
# Per million tokens.
INPUT, CACHED, OUTPUT = Decimal("0.20"), Decimal("0.025"), Decimal("0.60")


def cost_of(input_tokens: int, cached: int, output: int) -> Decimal:
    return ((input_tokens - cached) * INPUT + cached * CACHED + output * OUTPUT) / 10**6


def load_exactly(text: str | bytes) -> Any:
    """Decodes JSON without rounding its amounts."""
    return json.loads(text, parse_float=Decimal)


def operate(fleet: Fleet, *args: str) -> None:
    command = [str(fleet.rhumb), *args, "--as", "operator", "--admin", f"{fleet.directors[0]}:{ADMIN_PORT}"]
    subprocess.check_output(command, cwd=fleet.folder)


def join_team(fleet: Fleet, keys: Iterable[str]) -> None:
    """Edits the keys file. Call it before the agents start."""
    file = fleet.folder / "keys.yaml"
    text = file.read_text()
    for key in keys:
        text, count = re.subn(rf'^( *)- id: "{key}"\n', rf"\g<0>\1  team: {TEAM}\n", text, flags=re.MULTILINE)
        if count != 1:
            raise ValueError(f"{file} has {count} entries for the key {key}")
    file.write_text(text)


def set_up(fleet: Fleet, model: str) -> None:
    """Prices the model, and gives the team an ample budget."""
    fleet.keygen("operator", "operator")
    operate(fleet, "prices", "set", model, f"--input={INPUT}", f"--cached={CACHED}", f"--output={OUTPUT}")
    operate(fleet, "teams", "set", TEAM, "--budget=500")
