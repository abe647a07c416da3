"""Formats the results of races as Markdown."""

from benchmarks.routing import verdict
from benchmarks.routing.lanes import RIVALS
from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Figures, Run

COLUMNS = ["Router", "Cache hits, %", "Mean duration, s", "TTFT p99, s", "Requests", "Errors", "Unfinished"]


def table(header: list[str], rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in [header, ["---"] * len(header), *rows])


def with_ratio(value: float, rivals: list[float]) -> str:
    return f"{value:.2f} ({value / min(rivals):.2f})" if rivals else f"{value:.2f}"


def format_run(run: Run) -> str:
    load = LOADS[run.load]
    rivals = [figures for name, figures in run.routers.items() if name in RIVALS]
    rows = [
        [
            name,
            f"{100 * figures.hit_rate:.1f}",
            with_ratio(figures.duration, [rival.duration for rival in rivals]),
            with_ratio(figures.ttft_p99, [rival.ttft_p99 for rival in rivals]),
            *map(str, (figures.requests, figures.errors, figures.unfinished)),
        ]
        for name, figures in run.routers.items()
    ]
    warning = " **This run was unfair.**" if any(verdict.find_unfairness(run)) else ""
    return (
        f"### {load.title}, {load.level:.0%}\n\n"
        f"Seed {run.seed}, {run.pods} simulated pods, {run.seconds:g} s at speed {run.speed:g}. "
        "Ratios to the best rival are in parentheses.\n"
        f"Load average {run.load_average:.1f}; the CPUs were {run.cpu_busy:.0%} busy, "
        f"and the race used {sum(run.cores.values()):.2f} cores.{warning}\n\n"
        f"{table(COLUMNS, rows)}\n"
    )


def summary_cell(figures: Figures | None) -> str:
    return f"{figures.hit_rate:.0%}, {figures.duration:.1f} s" if figures else "Not run"


def format_summary(runs: list[Run]) -> str:
    names = list(dict.fromkeys(name for run in runs for name in run.routers))
    cells = [[LOADS[run.load].title, *(summary_cell(run.routers.get(name)) for name in names)] for run in runs]
    parts = ["### Cache hit rate and mean duration", table(["Load", *names], cells)]
    if ratios := [[*pair, f"{ratio:.3f}"] for pair, ratio in verdict.overall_ratios(runs).items()]:
        parts.append(table(["Router", "Rival", "Ratio of durations, geometric mean"], ratios))
    return "\n\n".join(parts) + "\n"
