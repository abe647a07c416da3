"""Draws docs/benchmarks.svg from the tables of docs/benchmarks.md."""

import re
import sys
from collections.abc import Iterator
from html import escape
from pathlib import Path
from typing import NamedTuple

PAGE = Path(__file__).resolve().parents[3] / "docs/benchmarks.md"
COLUMNS = 2
PANEL_WIDTH = 440
PANEL_HEIGHT = 170
LABEL_WIDTH = 110
LONGEST_BAR = 250
BAR_PITCH = 24


class Panel(NamedTuple):
    title: str
    unit: str
    bars: dict[str, float]


def read_rows(page: str, heading: str) -> Iterator[dict[str, str]]:
    """Yields the rows of the tables directly under a heading, keyed by column."""
    section = page.partition(f"# {heading}\n")[2].partition("\n#")[0]
    for table in re.findall(r"(?m)(?:^\|.*\n)+", section):
        header, _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in table.splitlines())
        for row in rows:
            yield dict(zip(header, row, strict=True))


def read_figure(page: str, heading: str, column: str, *labels: str) -> float:
    """Returns the first number in a column of the row that begins with labels."""
    for row in read_rows(page, heading):
        if column in row and tuple(row.values())[: len(labels)] == labels:
            return float(row[column].split()[0].replace(",", ""))
    sys.exit(f"{PAGE.name}: no table under {heading!r} has the row {', '.join(labels)} and the column {column!r}")


def read_panels(page: str) -> list[Panel]:
    def parity(column: str, row: str) -> float:
        return read_figure(page, "Parity with NGINX", column, row, "Steady")

    def cost(heading: str, shape: str) -> dict[str, float]:
        proxies = ("Rhumb", "NGINX", "HAProxy", "Caddy")
        return {name: read_figure(page, heading, shape, name.lower()) for name in proxies}

    def routing(column: str) -> dict[str, float]:
        policies = ("route53", "gdnsd", "gcp-waterfall")
        return {"Rhumb": 1} | {name: read_figure(page, "Routing policies", column, name) for name in policies}

    unequal = {"Rhumb": parity("Throughput", "unequal-pods"), "NGINX": 1}
    broken = {"Rhumb": parity("Failures", "broken-pod"), "NGINX": parity("NGINX, failures", "broken-pod")}
    return [
        Panel("Throughput on unequal pods", "Ratio to NGINX; higher is better", unequal),
        Panel("Failed requests beside a broken pod", "In the steady state; lower is better", broken),
        Panel("Errors across regions, simulated", "Ratio to Rhumb; lower is better", routing("errors")),
        Panel("Late requests across regions, simulated", "Ratio to Rhumb; lower is better", routing("late")),
        Panel("Cost of a token", "CPU µs with TLS and HTTP/1.1; lower is better", cost("As deployed", "token-http1")),
        Panel("Cost of a 1 kB request", "CPU µs without TLS; lower is better", cost("Forwarding only", "infer")),
    ]


def draw_panel(panel: Panel) -> Iterator[str]:
    yield f'<text x="16" y="26" font-size="15" font-weight="bold">{escape(panel.title)}</text>'
    yield f'<text x="16" y="44" fill="#57606a">{escape(panel.unit)}</text>'
    scale = LONGEST_BAR / (max(panel.bars.values()) or 1)
    for index, (name, value) in enumerate(panel.bars.items()):
        top = 58 + index * BAR_PITCH
        length = value * scale
        color = "#0969da" if name == "Rhumb" else "#afb8c1"
        yield f'<text x="16" y="{top + 13}">{escape(name)}</text>'
        yield f'<rect x="{LABEL_WIDTH}" y="{top}" width="{length:.1f}" height="17" fill="{color}"/>'
        yield f'<text x="{LABEL_WIDTH + length + 6:.1f}" y="{top + 13}">{value:,g}</text>'


def draw(panels: list[Panel]) -> Iterator[str]:
    size = f'width="{COLUMNS * PANEL_WIDTH}" height="{len(panels) // COLUMNS * PANEL_HEIGHT}"'
    yield f'<svg xmlns="http://www.w3.org/2000/svg" {size} font-family="sans-serif" font-size="13">'
    yield f'<rect {size} fill="white"/>'
    for index, panel in enumerate(panels):
        row, column = divmod(index, COLUMNS)
        yield f'<g transform="translate({column * PANEL_WIDTH} {row * PANEL_HEIGHT})">'
        yield from draw_panel(panel)
        yield "</g>"
    yield "</svg>"


def main() -> None:
    panels = read_panels(PAGE.read_text(encoding="utf-8"))
    PAGE.with_suffix(".svg").write_text("\n".join(draw(panels)) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
