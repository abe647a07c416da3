"""Formats the results of a race as Markdown."""

from benchmarks.regions.results import Figures, Run
from benchmarks.routing.report import table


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


def format_run(run: Run) -> str:
    rows = [format_cells(router, figures) for router, figures in run.routers.items()]
    title = f"### {run.situation}, {run.load}, seed {run.seed} (CPUs {run.cpu_busy:.0%} busy)"
    return f"{title}\n\n{table(list(rows[0]), [list(row.values()) for row in rows])}\n"
