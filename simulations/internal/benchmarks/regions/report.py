"""Formats the results of a race as Markdown."""

from benchmarks.intervals import LEGEND
from benchmarks.regions.results import FLEET, Figures, Run, Users
from benchmarks.regions.verdict import Case, overall_ratio
from benchmarks.routing.report import TIMES, join_sections, table

COMPARED = ("duration", "ttft_p50", "ttft_p99")


def format_cells(router: str, figures: Figures) -> dict[str, str]:
    return {
        "Router": router,
        "Mean duration, s": f"{figures.duration:.2f}",
        "TTFT p50, s": f"{figures.ttft_p50:.2f}",
        "TTFT p99, s": f"{figures.ttft_p99:.2f}",
        "Cache hits": f"{figures.hit_rate:.1%}",
        "Away": f"{figures.away:.1%}",
        "Moved": f"{figures.moved:.1%}",
        "Requests": str(figures.requests),
        "Errors": str(figures.errors),
        "Unfinished": str(figures.unfinished),
    }


def format_class_cells(name: str, router: str, users: Users) -> dict[str, str]:
    return {
        "Users": name,
        "Router": router,
        "Mean duration, s": f"{users.duration:.2f}",
        "Duration p95, s": f"{users.duration_p95:.2f}",
        "TTFT p95, s": f"{users.ttft_p95:.2f}",
        "Away": f"{users.away:.1%}",
        "Requests": str(users.requests),
        "Errors": str(users.errors),
    }


def format_table(rows: list[dict[str, str]]) -> str:
    return table(list(rows[0]), [list(row.values()) for row in rows])


def format_run(run: Run) -> str:
    routers = [format_cells(router, figures) for router, figures in run.routers.items()]
    classes = [
        format_class_cells(name, router, users)
        for router, figures in run.routers.items()
        for name, users in figures.classes.items()
    ]
    classes.sort(key=lambda row: row["Users"])
    subject = ", ".join(filter(None, (run.situation, run.load, run.conditions)))
    title = f"### {subject}, seed {run.seed} (CPUs {run.cpu_busy:.0%} busy)"
    return join_sections(title, *map(format_table, filter(None, (routers, classes))))


def format_ratios(cases: list[Case]) -> str:
    others = list(dict.fromkeys(name for case in cases for run in case.runs for name in run.routers if name != FLEET))
    rows = [
        [case.name, router, *(str(case.ratio(figure, router)) for figure in COMPARED)]
        for case in cases
        for router in filter(case.shared_with, others)
    ]
    if len(cases) > 1:
        for router in others:
            ratios = [overall_ratio(cases, figure, router) for figure in COMPARED]
            if all(ratios):
                rows.append(["Geometric mean", router, *map(str, ratios)])
    header = ["Situation and load", "Ratio to", *(TIMES[figure] for figure in COMPARED)]
    return join_sections("### The fleet against the other routers", LEGEND, table(header, rows)) if rows else ""
