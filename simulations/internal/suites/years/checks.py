"""Uses an installation as its clients and its operator do. The client is curl, under libfaketime."""

import csv
import json
import time
from collections.abc import Callable
from typing import TypeVar

from harness.fleet import Failure
from harness.machines import ZONE
from harness.retrying import eventually
from suites.years.clock import Clock
from suites.years.installation import EVERYWHERE, FIRST_ONLY, Installation, run

T = TypeVar("T")

RECOVERY_SECONDS = 90  # after a restart, a jump of the clock or a renewal
LIMIT = 4  # requests a minute
LIMIT_SYNC_SECONDS = 2


def expect(what: str, got: object, want: object) -> None:
    if got != want:
        raise Failure(f"{what}: got {got}, want {want}")


class Checks:
    def __init__(self, site: Installation, clock: Clock) -> None:
        """Makes the keys, the route and the price that must last."""
        self.site = site
        self.clock = clock
        self.rounds = 0
        self.soon(self.check_members)
        self.key = site.operate("keys", "create", "lasting")
        self.revoked = [site.operate("keys", "create", "leaked")]
        site.operate("keys", "revoke", "leaked")
        self.soon(lambda: site.operate("routes", "set", "chat", EVERYWHERE))
        for model in (EVERYWHERE, FIRST_ONLY):
            site.operate("prices", "set", model, "--input=0", "--output=1000000")

    def soon(self, check: Callable[[], T]) -> T:
        return eventually(self.site.fleet, check, RECOVERY_SECONDS)

    def post(self, base: str, key: str, model: str, *flags: str) -> int:
        body = json.dumps({"text_input": "hello", "parameters": {"max_tokens": 2}})
        status = run(
            *("faketime", "-f", f"+{self.clock.shift}", "curl", "--cacert", self.site.trusted),
            *("--oauth2-bearer", key, "--data", body, "--output", "/dev/null", "--write-out", "%{http_code}"),
            *("--silent", "--show-error", "--max-time", "10", *flags, f"{base}/v2/models/{model}/generate"),
        )
        return int(status)

    def ask(self, gateway: str, key: str, model: str = EVERYWHERE) -> int:
        return self.post(self.site.url(gateway), key, model, "--connect-to", f"::{self.site.gateways[gateway]}:")

    def expect_answers(self, name: str, *gateways: str) -> None:
        """Checks that each director answers clients in America, Europe and Asia with exactly these gateways."""
        for server in self.site.name_servers:
            got = set()
            for subnet in ("3.208.0.0/24", "81.2.69.0/24", "133.11.0.0/24"):
                got.update(run("dig", "+short", f"+subnet={subnet}", f"@{server}", name).split() or ["nothing"])
            expect(f"{name} at {server}", got, {self.site.gateways[gateway] for gateway in gateways})

    def check_members(self) -> None:
        """Checks that the operator's director hears every region."""
        fresh = self.site.operate("status", "--output=json").count("status fresh, endpoint answers")
        expect("regions that report", fresh, len(self.site.gateways) if self.site.name_servers else 1)
        self.site.operate("keys", "list")

    def check_service(self) -> None:
        for gateway in self.site.gateways:
            expect(f"the first day's key and route at {gateway}", self.ask(gateway, self.key, "chat"), 200)
        if not self.site.name_servers:
            return
        self.expect_answers(f"{EVERYWHERE}.{ZONE}", *self.site.gateways)
        self.expect_answers(f"{FIRST_ONLY}.{ZONE}", "us-east")
        self.expect_answers(f"eu-west.region.{ZONE}", "eu-west")
        expect("the zone's name", self.post(f"https://{ZONE}", self.key, EVERYWHERE), 200)
        for server in self.site.name_servers:
            hops = (f"route.{ZONE}::{server}:", f"::{self.site.gateways['us-east']}:")
            flags = ("--location", "--connect-to", hops[0], "--connect-to", hops[1])
            expect(f"a redirect by {server}", self.post(f"https://route.{ZONE}", self.key, FIRST_ONLY, *flags), 200)

    def check_revoked(self) -> None:
        for gateway in self.site.gateways:
            for key in (self.revoked[0], self.revoked[-1]):
                expect(f"a revoked key at {gateway}", self.ask(gateway, key), 401)

    def check_forwarding(self) -> None:
        for gateway in self.site.gateways:
            expect(f"{FIRST_ONLY} at {gateway}", self.ask(gateway, self.key, FIRST_ONLY), 200)

    def check_limit(self) -> tuple[str, str]:
        """Spends a new key's limit at all gateways together, and returns the key's ID and token."""
        self.rounds += 1
        key_id = f"limited-{self.rounds}"
        key = self.site.operate("keys", "create", key_id, f"--requests-per-minute={LIMIT}")
        gateways = list(self.site.gateways)
        for turn in range(LIMIT):
            expect("a request within the limit", self.ask(gateways[turn % len(gateways)], key), 200)
            time.sleep(LIMIT_SYNC_SECONDS)
        for gateway in gateways:
            expect(f"a request over the limit at {gateway}", self.ask(gateway, key), 429)
        return key_id, key

    def check_bill(self, key_id: str) -> None:
        bill = self.site.operate("usage", f"--key={key_id}", "--strict", "--output=csv")
        rows = list(csv.DictReader(bill.splitlines()))
        expect("billed requests", [int(row["requests"]) for row in rows], [LIMIT])
        expect("the cost at 1 for each output token", float(rows[0]["cost"]), max(LIMIT, int(rows[0]["output_tokens"])))

    def service(self) -> str:
        """Checks what must work even with expired certificates."""
        self.soon(self.check_service)
        self.check_revoked()
        return "DNS, TLS, redirects, saved keys" if self.site.name_servers else "saved keys"

    def everything(self) -> str:
        checked = self.service()
        if self.site.name_servers:
            self.soon(self.check_forwarding)
            checked += ", forwarding"
        self.soon(self.check_members)
        key_id, key = self.soon(self.check_limit)
        self.soon(lambda: self.check_bill(key_id))
        self.site.operate("keys", "revoke", key_id)
        self.revoked.append(key)
        self.check_revoked()
        return checked + ", limit, bill, revocation"
