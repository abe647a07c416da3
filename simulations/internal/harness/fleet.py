"""Runs engines and other processes on a private loopback network. harness.launch puts gateways in front of them."""

import contextlib
import ctypes
import json
import os
import random
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from pathlib import Path
from typing import Any, Protocol

HARNESS = Path(__file__).resolve().parent
SUITES = HARNESS.parent / "suites"
ROOT = HARNESS.parents[2]
TOOLS = ROOT / ".tools/engines"
TRITON = ROOT / ".tools/triton"

ZONE = "inference.test"
TTL = 5
DNS_PORT = 5300
CLAIM_PORT = 7945  # as in package simulations/demo/layout
GOSSIP_PORT = 7946
POD_PORT = 8000
GRPC_PORT = 8001
TRITON_METRICS_PORT = 8002
HTTP_PORT = 8080
ADMIN_PORT = 8088
OPENAI_PORT = 9000  # of a pod whose POD_PORT is for KServe

STARTUP_SECONDS = 120
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
PR_SET_PDEATHSIG = 1


class Failure(Exception):
    """A check failed or a process did not start."""


class Process(Protocol):
    """The leader of a process group."""

    pid: int

    def poll(self) -> int | None: ...

    def wait(self) -> int | None: ...


def admin_tokens(address: str) -> list[str]:
    """Returns the tokens that the open fleet's daemons have generated for an admin API at IP:PORT."""
    folder = Path(os.environ["RHUMB_HOME"]).parent
    files = list(folder.rglob(f"admin-{address.replace(':', '-')}.token"))
    for record in folder.rglob("serve.json"):
        if json.loads(record.read_text()).get("admin") == address:
            files += record.parent.glob("admin.token")
    return [file.read_text().strip() for file in files]


def get_json(url: str, token: str | None = None) -> Any:
    """Gets a page. If an admin API asks for a token, it is sent the generated one."""
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {token}"} if token else {})
    context = ssl.create_default_context() if request.type == "https" else None  # reads SSL_CERT_FILE anew
    try:
        with urllib.request.urlopen(request, timeout=10, context=context) as response:
            return json.loads(response.read() or "null")
    except urllib.error.HTTPError as error:
        if error.code != HTTPStatus.UNAUTHORIZED or token:
            raise
        tokens = admin_tokens(request.host)
        if not tokens:
            raise
    for candidate in tokens[1:]:  # daemons in different namespaces or runs can have one address
        with contextlib.suppress(urllib.error.HTTPError):
            return get_json(url, candidate)
    return get_json(url, tokens[0])


def http_url(host: str, port: int = HTTP_PORT) -> str:
    return f"http://{host}:{port}"


def die_with_parent() -> None:
    """Asks Linux to kill the calling process when its parent exits, even by SIGKILL."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)


def cpu_seconds(process: Process) -> float:
    """Returns the user and system time that a process has used."""
    fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


class Fleet:
    """A set of named processes with their keys, configuration and logs in one folder."""

    def __init__(self, rhumb: Path, folder: Path, network: str) -> None:
        self.rhumb = rhumb
        self.folder = folder
        self.network = network
        self.processes: dict[str, Process] = {}
        self.cleanups = contextlib.ExitStack()  # run before a later fleet can claim the same network
        self.directors: list[str] = []
        for kind in ("fleet", "gossip", "pepper"):
            self.keygen(kind)
        self.key: str = self.keygen("key", "team", "--keys", "keys.yaml")["token"]

    def host(self, subnet: int, number: int) -> str:
        return f"{self.network}.{subnet}.{number}"

    def keygen(self, *args: str) -> Any:
        return json.loads(subprocess.check_output([self.rhumb, "keygen", *args, "-o", "json"], cwd=self.folder))

    def start(self, name: str, *command: str | Path) -> None:
        with (self.folder / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                command,
                cwd=self.folder,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                process_group=0,
                preexec_fn=die_with_parent,
            )

    def kill(self, *names: str) -> None:
        """Sends SIGKILL to the named processes and their children."""
        for name in names:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.processes[name].pid, signal.SIGKILL)
        for name in names:
            process = self.processes.pop(name)
            process.wait()
            # Triton's Python backend and llama.cpp's OpenMP runtime leave shared memory behind.
            for pattern in (f"{self.folder.name}-{name}*", f"__KMP_REGISTERED_LIB_{process.pid}_{os.getuid()}"):
                for region in Path("/dev/shm").glob(pattern):
                    region.unlink()

    def check_running(self) -> None:
        for name, process in self.processes.items():
            if (status := process.poll()) is not None:
                tail = (self.folder / f"{name}.log").read_text(errors="replace")[-1000:]
                raise Failure(f"{name} exited with status {status}:\n{tail}")

    def wait_until_idle(self) -> None:
        """Waits until the processes together use less than a tenth of a core."""
        interval = 0.5
        deadline = time.monotonic() + STARTUP_SECONDS
        while time.monotonic() < deadline:
            before = sum(map(cpu_seconds, self.processes.values()))
            time.sleep(interval)
            if sum(map(cpu_seconds, self.processes.values())) - before < interval / 10:
                return
        raise Failure(f"the processes were still busy after {STARTUP_SECONDS} s without requests")

    def wait_for(self, url: str, ready: Callable[[Any], bool] = lambda _: True, seconds: int = STARTUP_SECONDS) -> None:
        """Polls url until it succeeds with a JSON body that satisfies ready."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            self.check_running()
            try:
                if ready(last := get_json(url)):
                    return
            except OSError as error:
                last = error
            time.sleep(0.2)
        raise Failure(f"{url} was not ready after {seconds} s: {last}")

    def start_llama(self, name: str, host: str, model: str, *flags: str, preload: Path | None = None) -> dict[str, Any]:
        """Starts llama-server and returns its pod configuration.

        Sampling is greedy and the prompt cache is off, so equal requests get equal responses. The flags come
        last, so they override these settings.
        """
        self.start(
            name,
            *(("env", f"LD_PRELOAD={preload}") if preload else ()),
            TOOLS / "llama-server/bin/llama-server",
            *("--model", TOOLS / "model/smol.gguf", "--alias", model, "--host", host, "--port", str(POD_PORT)),
            *("--threads", "1", "--threads-http", "32", "--parallel", "2", "--ctx-size", "8192", "--temp", "0"),
            *("--no-cache-prompt", "--cache-ram", "0", "--jinja", "--metrics", *flags),
        )
        self.wait_for(http_url(host, POD_PORT) + "/health")
        return {"name": name, "openai": f"{host}:{POD_PORT}", "models": [model]}

    def launch_triton(self, name: str, host: str, repository: Path, *flags: str) -> None:
        """Starts Triton on its default ports, without waiting for it."""
        self.start(
            name,
            TRITON / "tritonserver",
            f"--model-repository={repository}",
            f"--backend-config=python,shm-region-prefix-name={self.folder.name}-{name}",
            *(f"--http-address={host}", f"--http-port={POD_PORT}"),
            *(f"--grpc-address={host}", f"--grpc-port={GRPC_PORT}"),
            *(f"--metrics-address={host}", f"--metrics-port={TRITON_METRICS_PORT}", *flags),
        )

    def start_triton(self, name: str, host: str, models: Sequence[str], metrics: bool = False) -> dict[str, Any]:
        """Starts Triton with models from the models folder and returns its pod configuration."""
        repository = self.folder / name
        for model in models:
            (repository / model / "1").mkdir(parents=True)
            shutil.copy(HARNESS / f"models/{model}.pbtxt", repository / model / "config.pbtxt")
            shutil.copy(HARNESS / "models/model.py", repository / model / "1")
        self.launch_triton(name, host, repository, f"--allow-metrics={int(metrics)}")
        self.wait_for(http_url(host, POD_PORT) + "/v2/health/ready")
        return {"name": name, "http": f"{host}:{POD_PORT}", "grpc": f"{host}:{GRPC_PORT}", "models": models}

    def start_simulated(self, name: str, host: str, model: str, *flags: str) -> dict[str, Any]:
        """Starts rhumb pod with all three APIs, and returns its pod configuration."""
        ports = {"http": f"{host}:{POD_PORT}", "grpc": f"{host}:{GRPC_PORT}", "openai": f"{host}:{OPENAI_PORT}"}
        self.start(
            name,
            self.rhumb,
            *("pod", f"--model={model}", "--metrics-listen=", *flags),
            *(f"--listen={ports['http']}", f"--grpc={ports['grpc']}", f"--openai={ports['openai']}"),
        )
        return {"name": name, "models": [model], **ports}


def claim_network(claim: socket.socket) -> str:
    """Reserves a /16 of loopback for as long as claim is open, and returns its two octets."""
    for octet in random.sample(range(1, 255), 254):
        with contextlib.suppress(OSError):
            claim.bind((f"127.{octet}.255.254", CLAIM_PORT))
            return f"127.{octet}"
    raise SystemExit("no free network in 127.0.0.0/8: this needs Linux, where all of it is local")


@contextlib.contextmanager
def open_fleet(rhumb: Path, name: str) -> Iterator[Fleet]:
    """Yields an empty fleet. On exit it stops all processes and keeps only their logs, in TOOLS/logs/name."""
    if not rhumb.is_file():
        sys.exit(f"{rhumb} does not exist: run make build")
    os.environ["no_proxy"] = os.environ["NO_PROXY"] = "*"
    for stop in STOP_SIGNALS:
        signal.signal(stop, lambda number, _: sys.exit(128 + number))
    logs = TOOLS / "logs" / name
    with socket.socket(type=socket.SOCK_DGRAM) as claim, tempfile.TemporaryDirectory(prefix="rhumb-") as folder:
        fleet = Fleet(rhumb.resolve(), Path(folder), claim_network(claim))
        os.environ["RHUMB_HOME"] = f"{folder}/state"  # not the developer's own keys and context
        try:
            yield fleet
            fleet.check_running()
        except Failure as failure:
            sys.exit(f"FAIL: {failure}\nLogs are in {logs}")
        finally:
            for stop in STOP_SIGNALS:
                signal.signal(stop, signal.SIG_IGN)
            fleet.kill(*fleet.processes)
            fleet.cleanups.close()
            shutil.rmtree(logs, ignore_errors=True)
            logs.mkdir(parents=True)
            for log in fleet.folder.glob("*.log"):
                shutil.copy(log, logs)
