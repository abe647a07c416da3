"""Runs the tunnel recipe of docs/engines.md with OpenSSH and llama-server, then cuts the link and restores it.

This program's network namespace is the gateway's machine. The GPU machine has another, and listens only on loopback.
"""

import re
import subprocess

import openai

from harness.fleet import ROOT, TOOLS, Failure, Fleet, open_fleet
from harness.machines import isolate, shell
from harness.pages import Step, Terminal, read_steps
from harness.retrying import eventually

PAGE = ROOT / "docs/engines.md"
GATEWAY_NAME, GATEWAY, GPU = "gateway.example.com", "192.0.2.1", "192.0.2.2"
ON_GPU = ("ip", "netns", "exec", "gpu")
TUNNEL_UID = 1000
SSHD = TOOLS / "sshd/usr/sbin/sshd"


def build_machines(fleet: Fleet) -> tuple[Terminal, Terminal]:
    """Returns shells on the gateway and the GPU machine. Their own /etc/passwd keeps ssh out of the real home."""
    folder = fleet.folder
    (folder / "hosts").write_text(f"127.0.0.1 localhost\n{GATEWAY} {GATEWAY_NAME}\n")
    (folder / "passwd").write_text(
        f"root:x:0:0::{folder}/gpu:/bin/sh\ntunnel:x:{TUNNEL_UID}:{TUNNEL_UID}::{folder}/tunnel:/bin/false\n"
    )
    shell(f"""
        mount -t tmpfs none /run
        mount -t tmpfs none /etc/ssh
        mount --bind {folder}/hosts /etc/hosts
        mount --bind {folder}/passwd /etc/passwd
        ip netns add gpu
        ip link add gpu up type veth peer name eth0 netns gpu
        ip address add {GATEWAY}/28 dev gpu
        ip -n gpu address add {GPU}/28 dev eth0
        ip -n gpu link set lo up
        ip -n gpu link set eth0 up""")
    return Terminal(fleet, "gateway"), Terminal(fleet, "gpu", ON_GPU)


def start_sshd(fleet: Fleet, gpu: Terminal) -> None:
    """Does what the page asks for in prose: it exchanges the keys, and runs sshd with the page's settings."""
    folder, settings = fleet.folder, re.findall(r"```\n(Match User .*?)```", PAGE.read_text(), re.DOTALL)[0]
    shell(f"""
        ssh-keygen -q -t ed25519 -N '' -f {folder}/host-key
        install -D {gpu.home}/tunnel-key.pub {folder}/tunnel/.ssh/authorized_keys
        mkdir -p {gpu.home}/.ssh
        echo "{GATEWAY_NAME} $(<{folder}/host-key.pub)" >{gpu.home}/.ssh/known_hosts""")
    own = f"ListenAddress {GATEWAY}\nHostKey {folder}/host-key\nPidFile none\nStrictModes no\n"
    (folder / "sshd_config").write_text(own + settings)
    shell("echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start")
    as_tunnel = ("unshare", f"--map-user={TUNNEL_UID}", f"--map-group={TUNNEL_UID}")  # it cannot change users here
    fleet.start("sshd", *as_tunnel, SSHD, "-D", "-e", "-f", folder / "sshd_config")


def chat() -> None:
    with openai.OpenAI(base_url="http://127.0.0.1:8400/v1", api_key="none", max_retries=0, timeout=60) as client:
        stream = client.chat.completions.create(
            model="smol", messages=[{"role": "user", "content": "Hello"}], max_tokens=8, stream=True
        )
        if not "".join(choice.delta.content or "" for chunk in stream for choice in chunk.choices):
            raise Failure("the response is empty")


def require_forwarding_only(gpu: Terminal) -> None:
    """Checks that the tunnel's key does not open the gateway's loopback ports to the GPU machine."""
    command = ["ssh", "-i", "tunnel-key", "-W", "127.0.0.1:8400", f"tunnel@{GATEWAY_NAME}"]
    done = subprocess.run([*ON_GPU, *command], cwd=gpu.home, input="", capture_output=True, text=True, check=False)
    if "administratively prohibited" not in done.stderr:
        raise Failure(f"sshd did not refuse local forwarding: {done.stderr}")


def cut_link(fleet: Fleet, gateway: Terminal) -> None:
    """Drops all packets until both ends have given the connection up, and rhumb status shows that."""

    def require_given_up() -> None:
        if subprocess.check_output(["ss", "-Hltn", "sport = 8101"]):
            raise Failure("sshd still holds the tunnel's port")

    shell("ip -n gpu link set eth0 down")
    eventually(fleet, require_given_up, 60)
    status = Step("", "rhumb status", ["LEFT OUT AGENT REASON", "localhost:8101 local connection refused…"])
    eventually(fleet, lambda: gateway.run(status), 15)
    shell("ip -n gpu link set eth0 up")


def main() -> None:
    isolate()
    make_key, *steps = read_steps(PAGE)
    with open_fleet(ROOT / "bin/rhumb", "tunnel") as fleet:
        gateway, gpu = build_machines(fleet)
        model = ("--model", str(TOOLS / "model/smol.gguf"), "--alias", "smol", "--threads", "1")
        fleet.start("engine", *ON_GPU, TOOLS / "llama-server/bin/llama-server", *model, "--port", "8000")
        gpu.run(make_key)
        start_sshd(fleet, gpu)
        for step in steps:
            (gpu if "# on the GPU machine" in step.command else gateway).run(step)
        eventually(fleet, chat)
        require_forwarding_only(gpu)
        cut_link(fleet, gateway)
        eventually(fleet, chat, 60)
    print("ok: a chat through the tunnel, before and after the link was cut")


if __name__ == "__main__":
    main()
