"""The step regions: conversations that do not fit go to a region with room, and stay there."""

from statistics import mean

from harness.fleet import Failure, Fleet
from suites.caches import sites
from suites.caches.clients import MEASURED_SECONDS, WARM_UP_SECONDS, Clients, Crowd, Load, check_punctual, run_together
from suites.caches.engine import REGION_TOKENS
from suites.caches.results import count_moves, print_table

MAX_MOVES = 1.5  # on average, of the conversations that move at all
MIN_HIT_RATE = 0.85  # which fails if too few move

SHARES = {"dublin": 1.3, "london": 0.3}
GATEWAYS = {"dublin": 2, "london": 1}
END = WARM_UP_SECONDS + MEASURED_SECONDS


def start(fleet: Fleet, row: str, load: Load) -> Clients:
    urls = sites.start_modelled(fleet, row, GATEWAYS, load.speed)
    return Clients(fleet, load, [Crowd(region, share, urls[region]) for region, share in SHARES.items()])


def mean_moves(moves: list[int]) -> float:
    return mean([count for count in moves if count] or [0])


def run(fleets: dict[str, Fleet], load: Load) -> str:
    rows = {row: start(fleet, row, load) for row, fleet in fleets.items()}
    late = run_together(*(clients.run(END) for clients in rows.values()))
    windows = {row: clients.window(WARM_UP_SECONDS, END) for row, clients in rows.items()}
    moves = {row: count_moves(clients.records) for row, clients in rows.items()}
    table = {row: window.cells(len(SHARES) * REGION_TOKENS) for row, window in windows.items()}
    for row, counts in moves.items():
        table[row]["Conversations that moved"] = f"{sum(map(bool, counts))} of {len(counts)}"
        table[row]["Their moves: mean, most"] = f"{mean_moves(counts):.1f}, {max(counts, default=0)}"
    print_table(table)
    check_punctual(late)
    if sites.DEFAULT not in rows:
        return f"not judged without the row {sites.DEFAULT}"
    hit_rate = windows[sites.DEFAULT].hit_rate()
    own_moves = mean_moves(moves[sites.DEFAULT])
    summary = f"{hit_rate:.1%} cache hits; a conversation that changed its region did so {own_moves:.2f} times"
    if hit_rate < MIN_HIT_RATE or own_moves > MAX_MOVES:
        raise Failure(f"{summary}; want at least {MIN_HIT_RATE:.0%} and at most {MAX_MOVES} times")
    return summary
