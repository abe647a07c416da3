"""Builds Go programs whose clock can be moved, and moves it.

Go reads the time without the C library, so libfaketime has no effect. Instead, an overlay makes package time add the
seconds in the file that $CLOCK_SHIFT names. Timers do not jump.
"""

import json
import os
import struct
import subprocess
import time
from pathlib import Path

DAY = 86400

SHIFT_GO = """package time

import (
	"sync/atomic"
	"syscall"
	"unsafe"
)

var clockShift = mapClockShift()

func mapClockShift() *atomic.Int64 {
	path, ok := syscall.Getenv("CLOCK_SHIFT")
	if !ok {
		return new(atomic.Int64)
	}
	fd, err := syscall.Open(path, syscall.O_RDONLY, 0)
	if err != nil {
		panic("CLOCK_SHIFT: " + err.Error())
	}
	defer syscall.Close(fd)
	mapped, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic("CLOCK_SHIFT: " + err.Error())
	}
	return (*atomic.Int64)(unsafe.Pointer(&mapped[0]))
}

func shiftedNow() (sec int64, nsec int32, mono int64) {
	shift := clockShift.Load()
	sec, nsec, mono = runtimeNow()
	return sec + shift, nsec, mono + shift*1e9
}

func shiftedNano() int64 { return runtimeNano() + clockShift.Load()*1e9 }
"""

# The edits to Now, Since and Until.
EDITS = {
    "mono := runtimeNow()": "mono := shiftedNow()",
    "subMono(runtimeNano()-": "subMono(shiftedNano()-",
    "t.ext, runtimeNano()-": "t.ext, shiftedNano()-",
}


def write_overlay(folder: Path) -> Path:
    """Writes an overlay for the installed Go, and returns the file for `go build -overlay`."""
    package = Path(subprocess.check_output(["go", "env", "GOROOT"], text=True).strip()) / "src/time"
    source = (package / "time.go").read_text()
    for old, new in EDITS.items():
        if source.count(old) != 1:
            raise RuntimeError(f"{package}/time.go does not have exactly one {old!r}; adapt EDITS in {__file__}")
        source = source.replace(old, new)
    replaced = {}
    for name, text in {"time.go": source, "shift.go": SHIFT_GO}.items():
        copy = folder / f"{name}.txt"
        copy.write_text(text)
        replaced[str(package / name)] = str(copy)
    overlay = folder / "overlay.json"
    overlay.write_text(json.dumps({"Replace": replaced}))
    return overlay


class Clock:
    """The clock of all processes that this one starts from now on."""

    def __init__(self, folder: Path) -> None:
        self.file = folder / "clock"
        self.file.write_bytes(bytes(8))
        self.began = (time.time() // DAY + 1.5) * DAY  # noon in UTC, so that no bill spans two days
        self.move_to(self.began)
        os.environ["CLOCK_SHIFT"] = str(self.file)

    def move_to(self, moment: float) -> None:
        self.shift = int(moment - time.time())
        with self.file.open("r+b") as file:  # truncating it would crash the processes that have mapped it
            file.write(struct.pack("q", self.shift))

    def move_to_day(self, day: int) -> None:
        self.move_to(self.began + day * DAY)
