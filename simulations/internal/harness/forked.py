"""Runs a server in a fork of multiprocessing's fork server, which has done the server's slow imports once."""

import multiprocessing
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

Main = Callable[[Sequence[str]], None]


class Forked:
    """A running server in its own process group. It has the methods of Popen that Fleet uses."""

    def __init__(self, main: Main, arguments: Sequence[str], environment: dict[str, str], log: Path) -> None:
        log.touch()
        context = multiprocessing.get_context("forkserver")
        self.process = context.Process(target=run, args=(main, arguments, environment, log))
        self.process.start()
        assert self.process.pid is not None
        self.pid = self.process.pid
        while self.poll() is None and os.getpgid(self.pid) != self.pid:
            time.sleep(0.01)

    def poll(self) -> int | None:
        return self.process.exitcode

    def wait(self) -> int | None:
        self.process.join()
        return self.poll()


def run(main: Main, arguments: Sequence[str], environment: dict[str, str], log: Path) -> None:
    os.setpgid(0, 0)
    threading.Thread(target=end_with_suite, daemon=True).start()
    os.environ.update(environment)
    os.chdir(log.parent)
    with log.open("ab") as file:
        os.dup2(file.fileno(), sys.stdout.fileno())
        os.dup2(file.fileno(), sys.stderr.fileno())
    main(arguments)


def end_with_suite() -> None:
    """Kills the calling process and its children when the suite exits, even by SIGKILL."""
    if suite := multiprocessing.parent_process():
        suite.join()
        os.killpg(0, signal.SIGKILL)
