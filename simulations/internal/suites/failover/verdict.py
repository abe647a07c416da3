"""The bounds for one client in one trial."""

from dataclasses import dataclass

from suites.failover.clients import SDK, Request

DROP_SECONDS = 15  # for a request that is not lost while packets are dropped


@dataclass
class Outcome:
    client: str
    sdk: SDK
    tuned: bool
    fault_at: float
    idle: int  # connections to the region, apart from the stream's
    stream: Request | None  # it was running at the fault
    requests: list[Request]  # those sent after the fault

    @property
    def lost(self) -> list[Request]:
        return [request for request in self.requests if not request.served]

    @property
    def longest_wait(self) -> float:
        return max((request.ended - request.sent for request in self.requests if request.served), default=0)


def bounds(outcome: Outcome, fault: str) -> tuple[int | None, int | None]:
    """Returns how many new requests may be lost, and how many seconds the others may take. None is no bound."""
    if outcome.tuned:
        return 0, outcome.sdk.tuned_seconds
    if not outcome.sdk.retries:
        # One request can go into the connection to the previous process.
        return (1 if fault == "restart" else None), None
    if fault == "crash" and not outcome.requests[0].served:
        return 1, None  # the first request meets the crash on the wire, which uses up one attempt at once
    return (outcome.idle, DROP_SECONDS) if fault == "drop" else (0, None)


def misses(outcome: Outcome, fault: str) -> list[str]:
    (allowed, seconds), lost, stream = bounds(outcome, fault), outcome.lost, outcome.stream
    found = []
    if allowed is not None and len(lost) > allowed:
        found.append(f"lost {len(lost)} new requests, and may lose {allowed}; the last: {lost[-1].problem}")
    if seconds and outcome.longest_wait > seconds:
        found.append(f"a new request took {outcome.longest_wait:.1f} s, and may take {seconds} s")
    if stream and stream.served:
        found.append("a broken stream looked complete")
    if stream and outcome.tuned and seconds and not 0 < stream.ended < outcome.fault_at + seconds:
        found.append(f"a broken stream did not fail within {seconds} s")
    return found
