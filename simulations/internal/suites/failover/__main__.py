"""Runs real SDKs over TLS, behind Unbound and CoreDNS, while their nearest region fails."""

import argparse
from concurrent.futures import Future, ProcessPoolExecutor
from functools import partial
from pathlib import Path
from typing import TypeVar

from harness.fleet import ROOT, TTL, Failure, die_with_parent
from harness.steps import Steps
from suites.failover import trials
from suites.failover.clients import SDK, SDKS, check_docs
from suites.failover.verdict import Outcome, misses

STEPS = ["healthy", *trials.FAULTS, "speed"]
AGES = range(1, TTL + 1)  # of the cached answers at the fault, in seconds
SLOWDOWN = 1.05

T = TypeVar("T")


def processes(count: int) -> ProcessPoolExecutor:
    return ProcessPoolExecutor(count, initializer=die_with_parent, max_tasks_per_child=1)


def result(trial: Future[T]) -> T:
    try:
        return trial.result()
    except SystemExit as error:  # from open_fleet
        raise Failure(str(error).removeprefix("FAIL: ")) from error


def healthy(args: argparse.Namespace, sdks: list[SDK]) -> str:
    check_docs()
    with processes(1) as pool:
        result(pool.submit(trials.check_healthy, args.rhumb, args.unit, sdks))
    return "slow responses and redirects are as documented"


def print_row(outcomes: list[Outcome]) -> None:
    """Prints one client's outcomes in all trials."""
    streams = [(o.stream.ended, o.fault_at) for o in outcomes if o.stream]
    lost, idle = " ".join(str(len(o.lost)) for o in outcomes), " ".join(str(o.idle) for o in outcomes)
    ends = f"{max(ended - since for ended, since in streams):.1f} s" if streams else "-"
    print(
        f"{outcomes[0].client:<37}{sum(len(o.requests) for o in outcomes):>4}  {lost:<16}{idle:<11}"
        f"{max(o.longest_wait for o in outcomes):>10.1f} s  {ends if all(ended for ended, _ in streams) else 'hangs'}"
    )


def survive(args: argparse.Namespace, sdks: list[SDK], fault: str) -> str:
    ages = args.age or AGES
    with processes(2) as pool:  # one starts while the other runs
        running = {age: pool.submit(trials.run_fault, args.rhumb, args.unit, sdks, fault, age) for age in ages}
    rows: dict[str, list[Outcome]] = {}
    problems = []
    for age, trial in running.items():
        try:
            for outcome in result(trial):
                rows.setdefault(outcome.client, []).append(outcome)
                problems += [f"\n  {fault}-{age}: {outcome.client}: {miss}" for miss in misses(outcome, fault)]
        except Failure as failure:
            problems.append(f"\n  {fault}-{age}: {failure}")
    print(f"\n{fault:<37}sent  {'lost, by trial':<16}{'idle':<11}longest wait  running stream fails")
    for outcomes in rows.values():
        print_row(outcomes)
    if problems:
        raise Failure("".join(problems))
    return f"the bounds hold in {len(ages)} trials"


def speed(args: argparse.Namespace, sdks: list[SDK]) -> str:
    """Times both binaries at once, so that they meet the same noise."""
    if not args.previous:
        raise Failure("name the previous release's binary with --previous")
    with processes(2) as pool:
        previous = pool.submit(trials.time_first_tokens, args.previous, None, sdks, "speed-previous")
        current = pool.submit(trials.time_first_tokens, args.rhumb, args.unit, sdks, "speed")
    print(f"\n{'first token, median':<20}{'previous':>11}{'this':>11}{'ratio':>8}")
    ratios = {}
    for sdk, before, now in zip(sdks, result(previous), result(current), strict=True):
        ratios[sdk.name] = now / before
        print(f"{sdk.name:<20}{before * 1000:>8.1f} ms{now * 1000:>8.1f} ms{now / before:>8.3f}")
    if slow := [name for name, ratio in ratios.items() if ratio > SLOWDOWN]:
        raise Failure(f"more than {SLOWDOWN} times as slow: {', '.join(slow)}")
    return f"at most {max(ratios.values()):.3f} times the previous release's time to first token"


def existing_file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f"{text} is not a file")
    return Path(text).resolve()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    unit = str(ROOT / "deploy/release/debian/rhumb.service")
    parser.add_argument("--rhumb", type=existing_file, default=str(ROOT / "bin/rhumb"), help="the binary to test")
    parser.add_argument("--unit", type=existing_file, default=unit, help="the systemd unit that runs it")
    parser.add_argument("--previous", type=existing_file, help="the previous release's binary, for the step speed")
    parser.add_argument("--step", action="append", choices=STEPS, help="may be repeated")
    parser.add_argument("--sdk", action="append", choices=[sdk.name for sdk in SDKS], help="may be repeated")
    parser.add_argument("--age", action="append", type=int, choices=AGES, help="selects a trial; may be repeated")
    args = parser.parse_args()
    sdks = [sdk for sdk in SDKS if not args.sdk or sdk.name in args.sdk]

    steps = Steps(name_width=10)
    for name in args.step or STEPS:
        step = {"healthy": healthy, "speed": speed}.get(name) or partial(survive, fault=name)
        steps.run(name, partial(step, args, sdks))
    steps.finish()


if __name__ == "__main__":
    main()
