"""The steps for one kind of pod at one load."""

import json
import math
import random
import re
import statistics
import time
from typing import Any

from harness.fleet import POD_PORT, Failure, Fleet
from suites.survival.clients import Clients, percentile, typical_wait
from suites.survival.engines import Engine
from suites.survival.site import REGIONS, Site

PEAK_SECONDS = 68
QUIET_SECONDS = 12
THROUGHPUT_TOLERANCE = 0.15
QUIET_SHARE = 1 / 4  # of the peak, which users send during a load test
# A loss is judged by the requests that arrive in this period after it, in seconds.
MOVED, JUDGED = 35, 80
SEEDS = 9  # one run's backlog varies by a quarter
MEDIAN_TOLERANCE = 0.3
GAME_DAY_TOLERANCE = 0.2
HEADLINES = {"The fleet survives": "survives", "The fleet does not": "fails", "It is unproven": "unproven"}


def require(holds: bool, detail: str) -> str:
    if not holds:
        raise Failure(detail)
    return detail


def advised_commands(answer: dict[str, Any]) -> list[str]:
    """Returns the commands of a report's advice, each with the answer to its question."""
    return [f"{command} --yes" for advice in answer.get("advice", []) for command in advice.get("commands", [])]


class Scenario:
    def __init__(self, fleet: Fleet, engine: Engine, share: float) -> None:
        self.site = Site(fleet, engine)
        self.clients = Clients(self.site)
        self.folder = fleet.folder
        self.truth = "survives" if share < 1 else "fails"
        self.flags: tuple[str, ...] = ()  # of every rhumb drill run
        self.answer: dict[str, Any] = {}
        self.plan: dict[str, Any] = {}
        self.first_peak = ""
        self.lost = 0.0  # when a region was last killed
        survivors = [(region, n) for region in REGIONS[1:] for n in range(len(self.site.pods[region]))]
        pods = [f"{self.site.host(region, 10 + n)}:{POD_PORT}" for region, n in survivors]
        self.throughput = self.clients.saturate(pods * max(2, engine.slots), seconds=10)  # of the survivors
        self.rate = share * self.throughput

    def export(self) -> str:
        """Exports the drill, and returns its rate and objective."""
        (self.folder / "q1.yaml").write_text(self.site.drill("export", "--since", "7d", "--admin", self.site.admin))
        peak = self.exported(r"rate: ([\d.]+)") + " requests/s within " + self.exported(r"ttft_p99: <([\w.]+)")
        self.first_peak = self.first_peak or peak
        return peak

    def require_same_peak(self) -> None:
        peak = self.export()
        require(peak == self.first_peak, f"the peak was {self.first_peak}, and is now {peak}")

    def export_and_size(self, *args: str) -> str:
        self.export()
        flags = ("--size", "--html", "plan.html", "-o", "json", *self.flags, *args)
        self.answer = json.loads(self.site.drill("run", "q1.yaml", *flags))
        self.plan = self.answer["models"][0]
        return str(self.answer["verdict"])

    def exported(self, pattern: str) -> str:
        return str(re.findall(pattern, (self.folder / "q1.yaml").read_text())[0])

    def recorded(self, *args: str) -> tuple[str, Any]:
        """Runs the exported drill, and returns its verdict and its results."""
        text = self.site.drill("run", "q1.yaml", "--record", "run.json", *self.flags, *args)
        verdict = next(verdict for start, verdict in HEADLINES.items() if text.startswith(start))
        return verdict, json.loads((self.folder / "run.json").read_text())

    def peak(self) -> str:
        """No verdict is wrong during a peak, or after a quiet period and a restart."""
        with self.clients.sending(self.rate):
            time.sleep(PEAK_SECONDS)
            what_if = self.site.what_if()
        time.sleep(QUIET_SECONDS)
        self.site.restart()
        sized = self.export_and_size()
        exported = self.plan["requests_per_second"]
        detail = f"{self.rate:.1f} requests/s, exported as {exported:.1f}; What if: {what_if}; --size: {sized}"
        return require({what_if, sized} <= {self.truth, "unproven", "close"}, detail)

    def prove(self) -> str:
        """A load test at a quiet time finds the pods' throughput and the verdict for the peak, and fails no user."""
        engine = self.site.engine
        mean = engine.body(random.Random(0))
        if "max_tokens" in mean:
            mean["max_tokens"] = round(statistics.mean(engine.body(self.clients.rng)["max_tokens"] for _ in range(999)))
        (self.folder / "request.json").write_text(json.dumps(mean))
        flags = engine.load_flags or ("--body", "request.json")
        began = time.time()
        with self.clients.sending(QUIET_SHARE * self.rate):
            time.sleep(QUIET_SECONDS)
            result = json.loads(self.site.drill("load", engine.model, *flags, "--yes", "-o", "json"))
        waits = self.clients.between(began, time.time())
        measured = sum(found["requests_per_second"] for found in result["regions"] if found["region"] in REGIONS[1:])
        detail = f"{measured:.1f} requests/s, and {self.throughput:.1f} directly; "
        detail += f"{waits.count(math.inf)} of {len(waits)} users' requests failed, p99 {percentile(waits, 99):.2f} s; "
        require(abs(measured / self.throughput - 1) <= THROUGHPUT_TOLERANCE and math.inf not in waits, detail)
        time.sleep(QUIET_SECONDS)
        resized = self.settle_close_call()
        reasons = " ".join(result["reasons"])
        detail += f"its verdict: {result['verdict']}; "
        is_right = result["verdict"] == self.truth or (resized != "" and result["verdict"] == "unproven")
        if self.flags:  # a load test has no --accept, so it must name the single copy
            is_right = result["verdict"] == "fails" and (self.truth == "fails" or self.flags[-1] in reasons)
        require(is_right, detail + reasons)
        return detail + resized + self.require_proof()

    def settle_close_call(self) -> str:
        """Adds pods if the report advises that. Few small pods can queue by chance, even far below their throughput."""
        if self.truth != "survives":
            return ""
        self.export_and_size("--seeds", str(SEEDS))
        if not any("too close to call" in advice["text"] for advice in self.answer.get("advice", [])):
            return ""
        counts = [region["pods_needed"] for region in self.plan["regions"]]
        self.site.resize(counts)
        time.sleep(QUIET_SECONDS)
        return f"too close to call, so resized to {counts} pods; "

    def require_proof(self) -> str:
        self.require_same_peak()
        sized = self.export_and_size()
        needed = [region.get("pods_needed") for region in self.plan["regions"]]
        return require(sized == self.truth, f"--size: {sized}, and asks for {needed} pods")

    def game_day(self) -> str:
        """A game day sees what its clients see."""
        with self.clients.sending(self.rate):
            began = time.time()
            verdict, runs = self.recorded("--target", self.site.admin, "--as", "alice", "--yes", "--html", "proof.html")
        (run,) = runs
        began = self.clients.find_start(began, [second["requests"] for second in run["seconds"]])
        seconds = max(n + 1 for n, second in enumerate(run["seconds"]) if second["requests"])
        own = percentile(self.clients.between(began + int(self.exported(r"warm: (\d+)s")), began + seconds), 99)
        seen = run["totals"]["p99"] / 1e9
        detail = f"{verdict} after {seconds} s; p99 {seen:.3f} s, and the clients' own {own:.3f} s"
        passes = run["ok"] == (self.truth == "survives") and verdict in (self.truth, "unproven")
        return require(passes and abs(seen / own - 1) <= GAME_DAY_TOLERANCE, detail)

    def lose(self, region: str) -> tuple[str, list[float], str]:
        """Kills a region. Returns the live verdict, the clients' waits, and the verdict of What if just before."""
        with self.clients.sending(self.rate):
            time.sleep(20)
            what_if = self.site.what_if()
            self.site.kill(region)
            self.lost = time.time()
            time.sleep(JUDGED)
            self.clients.wait_for_earlier_requests()  # a backlog clears faster once the load stops
        waits = self.clients.between(self.lost + MOVED, self.lost + JUDGED)
        return "survives" if percentile(waits, 99) < self.plan["ttft_p99_bound_seconds"] else "fails", waits, what_if

    def predict_wait(self, runs: Any) -> float:
        """Returns the drill's typical wait in the judged period, for the middle one of its runs."""
        lost = int(self.exported(r"at: (\d+)s, do: lose-region"))

        def wait_in(seconds: Any) -> float:
            return typical_wait([second["p50"] / 1000 for second in seconds if second["requests"]])

        return percentile([wait_in(run["seconds"][lost + MOVED : lost + JUDGED]) for run in runs], 50)

    def loss(self) -> str:
        """The drill predicts the real loss."""
        verdict, runs = self.recorded("--seeds", str(SEEDS))
        predicted = self.predict_wait(runs)
        live, _, what_if = self.lose(self.exported(r'lose-region, region: "(\w+)"'))
        median = typical_wait(self.clients.medians(self.lost + MOVED, JUDGED - MOVED))
        detail = f"live: {live}, median {median:.3f} s; drill: {verdict}, {predicted:.3f} s; What if: {what_if}"
        do_agree = live == verdict and what_if in (live, "close")
        return require(do_agree and abs(predicted / median - 1) <= MEDIAN_TOLERANCE, detail)

    def resized(self, share: float, want: str) -> str:
        """Loses the largest region of a fleet that has a share of the needed pods."""
        counts = [region["pods_needed"] for region in self.plan["regions"]]
        for _ in range(round((1 - share) * sum(counts))):
            counts[counts.index(max(counts))] -= 1
        self.site.resize(counts)
        live, waits, _ = self.lose(REGIONS[counts.index(max(counts))])
        bound = self.plan["ttft_p99_bound_seconds"]
        return require(live == want, f"{counts} pods: p99 {percentile(waits, 99):.2f} s, bound {bound} s")
