"""The step loss: one of three regions is killed, and its conversations overfill the others' caches."""

from harness.fleet import Failure, Fleet
from suites.caches import sites
from suites.caches.clients import MEASURED_SECONDS, WARM_UP_SECONDS, Clients, Crowd, Load, check_punctual, run_together
from suites.caches.engine import REGION_TOKENS
from suites.caches.results import print_table

MIN_KEPT = 0.9

SHARE = 0.75
VICTIM, *SURVIVORS = sites.LOCATIONS
LOSS = WARM_UP_SECONDS + 300
END = LOSS + MEASURED_SECONDS


def start(fleet: Fleet, row: str, load: Load) -> Clients:
    urls = sites.start_modelled(fleet, row, dict.fromkeys(sites.LOCATIONS, 1), load.speed)
    fallbacks = [urls[region][0] for region in SURVIVORS]
    return Clients(fleet, load, [Crowd(region, SHARE, own, fallbacks) for region, own in urls.items()])


async def kill_region(clients: Clients) -> None:
    await clients.sleep(LOSS)
    clients.fleet.kill(*(name for name in clients.fleet.processes if name.startswith(VICTIM)))


def run(fleets: dict[str, Fleet], load: Load) -> str:
    rows = {row: start(fleet, row, load) for row, fleet in fleets.items()}
    late = run_together(*(clients.run(END) for clients in rows.values()), *map(kill_region, rows.values()))
    kept = {}
    table = {}
    for row, clients in rows.items():
        before = clients.window(WARM_UP_SECONDS, LOSS)
        after = clients.window(LOSS, END)
        kept[row] = after.rate(without_region=VICTIM) / before.rate(without_region=VICTIM)
        table[row] = {
            "Before: turns a second, hits": f"{before.rate(without_region=VICTIM):.2f}, {before.hit_rate():.0%}",
            "After ÷ before": f"{kept[row]:.0%}",
            **after.cells(len(SURVIVORS) * REGION_TOKENS),
        }
    print_table(table)
    check_punctual(late)
    if sites.WAIT not in rows:
        return f"not judged without the row {sites.WAIT}"
    summary = f"the remaining regions completed {kept[sites.WAIT]:.1%} as many turns a second as before"
    if kept[sites.WAIT] < MIN_KEPT:
        raise Failure(f"{summary}; want at least {MIN_KEPT:.0%}")
    return summary
