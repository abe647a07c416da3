"""The tutorial's fleet: three joined machines, each a region and a director."""

import json
import os
import re
import ssl
import subprocess
import urllib.request
from pathlib import Path

from harness.fleet import Failure, Fleet, die_with_parent
from harness.joined import LOCATIONS
from harness.machines import MACHINES, SERVICES, ZONE, build_network, shell, start_resolver
from harness.retrying import eventually
from suites.years.build import PEBBLE
from suites.years.clock import DAY
from suites.years.installation import POD_PORT, Installation, models_of, run


def start_pebble(fleet: Fleet) -> Path:
    """Starts an authority that issues for 90 days, and returns a file that stands for the system's trusted CAs."""
    own, key = fleet.folder / "pebble.pem", fleet.folder / "pebble.key"
    shell(f"""openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble -days 9000 \
        -addext subjectAltName=IP:{SERVICES} -keyout {key} -out {own} 2>/dev/null""")
    config = {
        "listenAddress": f"{SERVICES}:443",
        "managementListenAddress": f"{SERVICES}:15000",
        "certificate": str(own),
        "privateKey": str(key),
        "profiles": {"default": {"description": "90 days", "validityPeriod": 90 * DAY}},
    }
    (fleet.folder / "pebble.json").write_text(json.dumps({"pebble": config}))
    settings = ("env", "PEBBLE_VA_NOSLEEP=1", "PEBBLE_AUTHZREUSE=0")
    fleet.start("pebble", *settings, PEBBLE, "-config", "pebble.json", "-dnsserver", f"{SERVICES}:53")
    context = ssl.create_default_context(cafile=own)
    url = f"https://{SERVICES}:15000/roots/0"
    root = eventually(fleet, lambda: urllib.request.urlopen(url, context=context, timeout=10).read())
    bundle = fleet.folder / "bundle.pem"
    bundle.write_bytes(own.read_bytes() + root)
    return bundle


class Tutorial(Installation):
    def __init__(self, fleet: Fleet, binary: Path, acme: bool = False) -> None:
        self.fleet = fleet
        self.gateways = MACHINES
        self.name_servers = list(MACHINES.values())
        self.binaries = dict.fromkeys(MACHINES, binary)
        self.trusted = fleet.folder / "fleet/keys/tls-ca.crt"
        build_network(fleet)
        flags = [f"--zone={ZONE}", "--invite"]
        if acme:
            self.trusted = start_pebble(fleet)
            os.environ["SSL_CERT_FILE"] = str(self.trusted)
            flags.append(f"--acme=https://{SERVICES}/dir")
        for number, (name, address) in enumerate(MACHINES.items(), 1):
            flags.append(f"--region={name},location={LOCATIONS[name]},address={address}")
            flags.append(f"--director=ns{number},region={name}")
            self.start_engine(name, *models_of(name))
        self.join_all(["init", *flags], f"--backend=http://127.0.0.1:{POD_PORT}")
        start_resolver(fleet, (fleet.folder / "fleet/dns/delegation.zone").read_text())
        self.start(*MACHINES)

    def command(self, machine: str, *args: str) -> list[str]:
        home = f"RHUMB_HOME={self.fleet.folder}/machines/{machine}"
        return ["ip", "netns", "exec", machine, "env", home, str(self.binaries[machine]), *args]

    def operate(self, *args: str) -> str:
        return run(*self.command("us-east", *args), cwd=self.fleet.folder)

    def join_all(self, inviting: list[str], *join_flags: str) -> None:
        """Runs a command that invites, and uses each invitation on its machine."""
        inviter = subprocess.Popen(
            self.command("us-east", *inviting),
            cwd=self.fleet.folder,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            preexec_fn=die_with_parent,
        )
        output = ""
        for line in inviter.stdout or ():
            output += line
            if invitation := re.search(r"rhumb join ((\S+)@\S+)", line):
                run(*self.command(invitation[2], "join", invitation[1], *join_flags))
        if inviter.wait():
            raise Failure(f"rhumb {inviting[0]} exited with {inviter.returncode}: {output}")

    def start(self, *machines: str) -> None:
        for machine in machines:
            self.fleet.start(machine, *self.command(machine, "run"))

    def restart(self) -> None:
        self.terminate(*MACHINES)
        self.start(*MACHINES)
