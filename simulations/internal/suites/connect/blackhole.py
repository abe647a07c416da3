"""Drops all packets to and from a child process, without privileges."""

import contextlib
import ctypes
import os
import signal
import socket
import struct
from pathlib import Path

SYS_PIDFD_GETFD = 438
SO_ATTACH_FILTER = 26
DROP_EVERYTHING = struct.pack("HBBI", 0x06, 0, 0, 0)  # the classic BPF instruction "ret 0"


def drop_packets(pid: int) -> None:
    """Stops the process, and makes the kernel discard what arrives at its sockets. Not even a SYN gets a reply.

    A Go program must have been started with GODEBUG=multipathtcp=0, because Multipath TCP sockets take no filter.
    """
    os.kill(pid, signal.SIGSTOP)
    os.waitid(os.P_PID, pid, os.WSTOPPED)
    libc = ctypes.CDLL(None, use_errno=True)
    instructions = ctypes.create_string_buffer(DROP_EVERYTHING)
    program = struct.pack("HP", 1, ctypes.addressof(instructions))
    process = os.pidfd_open(pid)
    with contextlib.ExitStack() as opened:
        opened.callback(os.close, process)
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            if not os.readlink(entry).startswith("socket:"):
                continue
            if (copy := libc.syscall(SYS_PIDFD_GETFD, process, int(entry.name), 0)) < 0:
                raise OSError(ctypes.get_errno(), "pidfd_getfd, which needs Linux 5.6")
            opened.enter_context(socket.socket(fileno=copy)).setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, program)
