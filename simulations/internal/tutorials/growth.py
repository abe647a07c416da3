"""Follows docs/production.md: a service grows into three machines, which are lost and restored.

It needs root, because the service runs under another account. It first moves into network and mount namespaces of its
own, in which /var/lib is empty.
"""

import json
import os
import re
import subprocess
import sys
import threading
from pathlib import Path

from harness.fleet import ROOT, TOOLS, Failure, Fleet, open_fleet
from harness.machines import MACHINES, ZONE, build_network, shell
from harness.pages import Step, Terminal
from harness.retrying import eventually

FIRST = "us-east"
STATE = "/var/lib/rhumb"
SERVICE_ID = 65534
# Like the package's units: another account, which may only bind low ports.
AS_SERVICE = (
    f"setpriv --reuid {SERVICE_ID} --regid {SERVICE_ID} --clear-groups --inh-caps +net_bind_service "
    f"--ambient-caps +net_bind_service env RHUMB_HOME={STATE} RHUMB_AGENT_LINGER=0s /run/rhumb"
)
BACKEND = "http://localhost:8080"
GATEWAYS = {name: f"https://{address}" for name, address in MACHINES.items()}
SERVE = f"http://{MACHINES[FIRST]}:8400"


def status_of(base: str, key: str, path: str = "/v1/models/chat", body: str | None = None) -> int:
    """Returns the status of a request, or 0 if there is no response."""
    command = ["curl", "-sk", "-m", "60", "-o", "/dev/null", "-w", "%{http_code}", "-H", f"X-Api-Key: {key}"]
    command += ["-d", body] if body else []
    return int(subprocess.run([*command, base + path], capture_output=True, text=True, check=False).stdout)


class Keys:
    """Asks all gateways all the time whether they refuse the first key or accept a revoked one."""

    def __init__(self, first: str, revoked: str) -> None:
        self.first = first
        self.revoked = [revoked]
        self.responses = 0
        self.violations: list[str] = []
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self.watch, daemon=True)
        self.thread.start()

    def watch(self) -> None:
        while not self.stopping.wait(0.1):
            for base in (SERVE, *GATEWAYS.values()):
                for key in (self.first, *self.revoked):
                    status = status_of(base, key)
                    self.responses += status != 0
                    allowed = (0, 200, 503) if key == self.first else (0, 401, 503)
                    if status not in allowed:
                        self.violations.append(f"{base} gave {key.split('_')[1]} the status {status}")

    def check(self, fleet: Fleet, stage: str, bases: list[str]) -> None:
        """Sends one chat with the first key, and through its route, to each gateway."""
        chat = json.dumps({"model": "chat", "messages": [{"role": "user", "content": "Hello"}], "max_tokens": 4})
        for base in bases:

            def ready(base: str = base) -> None:
                if status_of(base, self.first, "/health") != 200:
                    raise Failure(f"{stage}: {base} is not ready")

            eventually(fleet, ready, 60)
            if (status := status_of(base, self.first, "/v1/chat/completions", chat)) != 200:
                self.violations.append(f"{base} gave the first key's chat the status {status}")
            if any(status_of(base, key) != 401 for key in self.revoked):
                self.violations.append(f"{base} does not refuse a revoked key")
        if self.violations:
            raise Failure(f"{stage}: {self.violations[0]}")
        print(f"== {stage}: the first key works, and the revoked ones do not", flush=True)


def run(terminal: Terminal, command: str, *expected: str) -> str:
    return terminal.run(Step("", command, list(expected)))


def create_key(terminal: Terminal, arguments: str) -> str:
    run(terminal, f"rhumb keys create {arguments} >token")
    return (terminal.home / "token").read_text().strip()


def expect_requests(fleet: Fleet, operator: Terminal, count: int) -> None:
    def check() -> None:
        report = run(operator, "rhumb usage --since 2000-01-01 --key alice --by key")
        if not re.search(rf"^alice +{count} ", report, re.MULTILINE):
            raise Failure(f"the usage does not have {count} requests of alice")

    eventually(fleet, check, 30)


def expect_daily_count(fleet: Fleet, operator: Terminal) -> None:
    """Checks that alice's daily limit counts all of today's tokens."""

    def check() -> None:
        report = run(operator, "rhumb usage --key alice --by key -o json")
        used = sum(row["input_tokens"] + row["output_tokens"] for row in json.loads(report.splitlines()[-1])["rows"])
        if f" {used} of " not in run(operator, "rhumb status limits"):
            raise Failure(f"the daily limit does not count {used} tokens")

    eventually(fleet, check, 30)


def join_all(terminals: dict[str, Terminal], invitations: str) -> None:
    for invitation, name in re.findall(r"rhumb join (([\w-]+)@\S+)", invitations):
        run(terminals[name], f"{AS_SERVICE if name == FIRST else 'rhumb'} join {invitation} --backend {BACKEND}")


def start_members(terminals: dict[str, Terminal]) -> None:
    """Starts the first machine last, so that the others cannot rely on it."""
    for name in reversed(MACHINES):
        run(terminals[name], f"{AS_SERVICE if name == FIRST else 'rhumb'} run --require-keys 2>>run.log &")


def empty_service_state() -> None:
    shell(f"rm -rf {STATE} && install -d -o {SERVICE_ID} -g {SERVICE_ID} -m 750 {STATE}")


def start_machines(fleet: Fleet) -> dict[str, Terminal]:
    build_network(fleet)
    shell(f"install {fleet.rhumb} /run/rhumb && install -m 644 {ROOT}/deploy/serve.yaml /run/")
    shell("mount -t tmpfs none /var/lib")
    empty_service_state()
    terminals = {}
    for name in MACHINES:
        inside = ("ip", "netns", "exec", name)
        engine = (TOOLS / "llama-server/bin/llama-server", "--model", TOOLS / "model/smol.gguf", "--alias", "smol")
        fleet.start(f"{name}-llama", *inside, *engine, "--port", "8080", "--threads", "1", "--metrics")
        # The machines share a file system, so only the first may look in the service's directory.
        own_state = {} if name == FIRST else {"RHUMB_HOME": str(fleet.folder / name / "state")}
        terminals[name] = Terminal(fleet, name, inside, own_state)
    return terminals


def main() -> None:
    if sys.argv[1:] != ["isolated"]:
        os.execvp("unshare", ["unshare", "--net", "--mount", sys.executable, *sys.orig_argv[1:], "isolated"])
    shell("ip link set lo up")
    with open_fleet(ROOT / "bin/rhumb", "tutorial-growth") as fleet:
        terminals = start_machines(fleet)
        operator = terminals[FIRST]
        config = Path("/run/serve.yaml")
        public = config.read_text().replace("127.0.0.1:8400", ":8400")
        config.write_text(public.replace("http://127.0.0.1:8000", BACKEND))
        run(operator, f"{AS_SERVICE} serve --config {config} --require-keys &", "Ready at …")
        alice, bob = create_key(operator, "alice --tokens-per-day 5M"), create_key(operator, "bob")
        run(operator, "rhumb keys revoke bob", "applied by rhumb serve")
        run(operator, "rhumb routes set chat smol", "applied by rhumb serve")
        keys = Keys(alice, bob)
        keys.check(fleet, "one machine", [SERVE])

        members = " ".join(
            f"--region {name},location=aws/us-east-1,address={address} --director ns{number},region={name}"
            for number, (name, address) in enumerate(MACHINES.items(), 1)
        )
        join_all(terminals, run(operator, f"rhumb init --zone {ZONE} --invite {members} &", "Each works once. …"))
        run(operator, "kill %1 && wait")
        start_members(terminals)
        keys.check(fleet, "three machines", list(GATEWAYS.values()))
        expect_requests(fleet, operator, 4)
        expect_daily_count(fleet, operator)
        carol = create_key(operator, "carol")
        run(operator, "rhumb keys revoke carol")
        keys.revoked.append(carol)
        run(operator, "rhumb backup saved.zip")

        for terminal in terminals.values():
            run(terminal, "kill -9 $(jobs -p); wait; rm -rf fleet state .local")
        empty_service_state()
        join_all(terminals, run(operator, "rhumb restore saved.zip &", "Each works once. …"))
        start_members(terminals)
        keys.check(fleet, "restored", list(GATEWAYS.values()))
        expect_requests(fleet, operator, 7)  # all four from before, and three new ones
        run(operator, "rhumb keys rotate alice --grace 1h >/dev/null")
        keys.check(fleet, "rotated", list(GATEWAYS.values()))
        keys.stopping.set()
        keys.thread.join()
        keys.check(fleet, "at the end", [])
    print(f"ok: none of {keys.responses} responses refused the first key or served a revoked one")


if __name__ == "__main__":
    main()
