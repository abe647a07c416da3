package nameservers

import (
	"fmt"
	"time"

	"github.com/prometheus/procfs"
)

// tick is the unit of CPU times in /proc (USER_HZ).
const tick = 10 * time.Millisecond

// usage is the resource usage of a process and its descendants.
type usage struct {
	cpu    time.Duration
	memory int64 // resident bytes
}

// usageOf reads the usage of a process tree from /proc.
func usageOf(pid int) (usage, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return usage{}, err
	}
	of := map[int]procfs.ProcStat{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil { // otherwise the process has exited
			of[p.PID] = stat
		}
	}
	var sum usage
	for id, stat := range of {
		for at := id; at > 1; at = of[at].PPID {
			if at == pid {
				sum.cpu += time.Duration(stat.UTime+stat.STime) * tick
				sum.memory += int64(stat.ResidentMemory())
				break
			}
		}
	}
	if _, found := of[pid]; !found {
		return sum, fmt.Errorf("process %d has exited", pid)
	}
	return sum, nil
}
