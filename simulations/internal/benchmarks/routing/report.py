"""Formats the results of races as Markdown."""

from statistics import fmean

from benchmarks.intervals import LEGEND
from benchmarks.routing import verdict
from benchmarks.routing.lanes import CANDIDATES
from benchmarks.routing.loads import LOADS
from benchmarks.routing.results import Series

TIMES = {
    "duration": "Mean duration",
    "ttft_p50": "TTFT p50",
    "ttft_p90": "TTFT p90",
    "ttft_p99": "TTFT p99",
}
COUNTS = ("requests", "errors", "unfinished")
COMPARED = ("duration", "ttft_p99")


def table(header: list[str], rows: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(cells)} |" for cells in [header, ["---"] * len(header), *rows])


def format_figures(series: Series) -> str:
    header = ["Router", "Runs", "Cache hits, %", *(f"{time}, s" for time in TIMES.values()), *map(str.title, COUNTS)]
    rows = [
        [
            name,
            str(len(series.values(name, "hit_rate"))),
            f"{100 * fmean(series.values(name, 'hit_rate')):.1f}",
            *(f"{series.mean(name, time):.2f}" for time in TIMES),
            *(str(sum(series.values(name, count))) for count in COUNTS),
        ]
        for name in series.routers
    ]
    return table(header, rows)


def format_ratios(loads: list[Series]) -> str:
    """Returns the ratios that all of these loads have, or nothing."""
    rows = []
    for name in CANDIDATES:
        for label, rivals in verdict.YARDSTICKS.items():
            ratios = [verdict.overall_ratio(loads, name, rivals, figure) for figure in COMPARED]
            if all(ratios):
                rows.append([name, label, *map(str, ratios)])
    return table(["Router", "Ratio to", *(TIMES[figure] for figure in COMPARED)], rows) if rows else ""


def join_sections(*sections: str) -> str:
    return "\n\n".join(filter(None, sections)) + "\n"


def format_load(series: Series) -> str:
    load, runs = LOADS[series.load], series.runs
    unfair = [str(run.seed) for run in runs if any(verdict.find_unfairness(run))]
    warning = f" **Unfair seeds: {', '.join(unfair)}.**" if unfair else ""
    return join_sections(
        f"### {load.title}, {load.level:.0%}",
        f"Seeds {', '.join(str(run.seed) for run in runs)}; {runs[0].settings}. "
        f"Times are geometric means, and counts are totals. {LEGEND}\n"
        f"At most, the load average was {max(run.load_average for run in runs):.1f}, "
        f"the CPUs were {max(run.cpu_busy for run in runs):.0%} busy, "
        f"and the race used {max(sum(run.cores.values()) for run in runs):.2f} cores.{warning}",
        format_figures(series),
        format_ratios([series]),
    )


def summary_cell(series: Series, name: str) -> str:
    if name not in series.routers:
        return "Not run"
    return f"{fmean(series.values(name, 'hit_rate')):.0%}, {series.mean(name, 'duration'):.1f} s"


def format_summary(loads: list[Series]) -> str:
    names = list(dict.fromkeys(name for series in loads for name in series.routers))
    cells = [[LOADS[series.load].title, *(summary_cell(series, name) for name in names)] for series in loads]
    sections = ["### Cache hit rate and mean duration", table(["Load", *names], cells)]
    tail = verdict.tail_loads(loads)
    for chosen in [loads, tail] if 0 < len(tail) < len(loads) else [loads]:
        if ratios := format_ratios(chosen):
            sections += [f"### Geometric mean over {', '.join(series.load for series in chosen)}", ratios]
    return join_sections(*sections)
