"""Stands in for machines on the internet with network namespaces."""

import contextlib
import ctypes
import os
import subprocess
import sys
from collections.abc import Iterator, Mapping

from harness.fleet import Fleet

ZONE = "inference.example.com"
MACHINES = {"us-east": "192.0.2.10", "eu-west": "198.51.100.10", "tokyo": "203.0.113.10"}
SERVICES = "192.0.2.53"  # the resolver and the authority
CLONE_NEWNET = 0x40000000


def shell(command: str) -> None:
    subprocess.check_call(["bash", "-ec", command])


def isolate() -> None:
    """Restarts this program in its own network and mount namespaces, unless it is in them."""
    if not os.environ.get("ISOLATED"):
        os.environ["ISOLATED"] = "1"
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--mount", sys.executable, *sys.orig_argv[1:]])
    shell("ip link set lo up")


def enter_network(descriptor: int) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(descriptor, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "setns")


@contextlib.contextmanager
def inside(machine: str) -> Iterator[None]:
    """Puts this thread's new connections and child processes on a machine."""
    with open("/proc/thread-self/ns/net") as outside, open(f"/run/netns/{machine}") as network:
        enter_network(network.fileno())
        try:
            yield
        finally:
            enter_network(outside.fileno())


def mount_system_files(fleet: Fleet, resolver: str) -> None:
    """Gives this mount namespace an empty /run, where ip keeps the names of machines, and a resolver."""
    (fleet.folder / "resolv.conf").write_text(f"nameserver {resolver}\n")
    shell(f"""
        mount -t tmpfs none /run
        [[ -e /etc/resolv.conf ]] || install -D /dev/null "$(readlink -m /etc/resolv.conf)" # it was a link into /run
        mount --bind {fleet.folder}/resolv.conf /etc/resolv.conf""")


def build_network(fleet: Fleet, machines: Mapping[str, str] = MACHINES) -> None:
    """Gives each machine a namespace and its address, which must end in .10. This namespace routes between them."""
    mount_system_files(fleet, SERVICES)
    shell(f"""
        ip address add {SERVICES}/32 dev lo
        echo 1 >/proc/sys/net/ipv4/ip_forward""")
    for name, address in machines.items():
        router = address.removesuffix("0")
        shell(f"""
            ip netns add {name}
            ip link add {name} up type veth peer name eth0 netns {name}
            ip address add {router}/28 dev {name}
            ip -n {name} address add {address}/28 dev eth0
            ip -n {name} link set lo up
            ip -n {name} link set eth0 up
            ip -n {name} route add default via {router}""")


def start_resolver(fleet: Fleet, delegation: str, port: int = 53, host: str = SERVICES, name: str = "") -> str:
    """Starts unbound with a root zone that holds the parent's records, and returns the process's name."""
    root = f". 60 IN SOA root. root. 1 60 60 60 60\n. 60 IN NS root.\nacme.example.com. 60 IN A {SERVICES}\n"
    name = name or f"unbound-{port}"
    (fleet.folder / f"{name}.zone").write_text(root + delegation)
    (fleet.folder / f"{name}.conf").write_text(f"""
server:
  interface: {host}@{port}
  access-control: 0.0.0.0/0 allow
  do-ip6: no
  incoming-num-tcp: 100  # pebble opens three connections for each name
  module-config: iterator
  directory: "{fleet.folder}"
  chroot: ""
  username: ""
  pidfile: ""
  use-syslog: no
auth-zone:
  name: .
  zonefile: {name}.zone
  for-downstream: no
""")
    fleet.start(name, "unbound", "-d", "-c", f"{name}.conf")
    return name
