package nameservers

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// tick is the unit of Linux's times of processes.
const tick = 10 * time.Millisecond

// usage is what a process and its children have used.
type usage struct {
	cpu    time.Duration
	memory int64 // bytes that are resident now
}

// usageOf reads it from /proc.
func usageOf(pid int) (usage, error) {
	all, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return usage{}, err
	}
	parents, of := map[int]int{}, map[int]usage{}
	for _, path := range all {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) || len(text) == 0 {
			continue // it has ended since
		}
		// proc(5): the name in brackets may have anything in it.
		fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:])
		if err != nil || len(fields) < 22 {
			return usage{}, fmt.Errorf("read %s: %q, %w", path, text, err)
		}
		number := func(i int) int64 { n, _ := strconv.ParseInt(string(fields[i]), 10, 64); return n }
		id, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
		parents[id] = int(number(1))
		of[id] = usage{time.Duration(number(11)+number(12)) * tick, number(21) * int64(os.Getpagesize())}
	}
	var sum usage
	for id, u := range of {
		for at := id; at > 1; at = parents[at] {
			if at == pid {
				sum.cpu += u.cpu
				sum.memory += u.memory
				break
			}
		}
	}
	if _, there := of[pid]; !there {
		return sum, fmt.Errorf("process %d has exited", pid)
	}
	return sum, nil
}
