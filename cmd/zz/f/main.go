package main

import (
	"context"
	"fmt"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/hunt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"
)

func main() {
	debug.SetGCPercent(400)
	a, _ := strconv.Atoi(os.Args[1])
	b, _ := strconv.Atoi(os.Args[2])
	n := 0
	for s := a; s < b; s++ {
		d, _ := hunt.Draw(uint64(s))
		ok := false
		for _, f := range d.Timeline {
			if (f.Do == simulations.Stall || f.Do == simulations.Fail) && f.Pods == 0 && f.For > 20*time.Second {
				ok = true
			}
		}
		if !ok || len(d.World.Regions) < 2 || !d.World.Forward || d.Load[0].Fill > 600 {
			continue
		}
		n++
		d.For = 70 * time.Second
		if d.Check() != nil {
			continue
		}
		v, err := hunt.Check(context.Background(), d)
		if err != nil {
			fmt.Println(err)
		}
		if len(v) > 0 {
			fmt.Println(s, v)
			y, _ := d.YAML()
			y = []byte(strings.Replace(string(y), "name: hunt-", "name: s", 1))
			os.WriteFile(fmt.Sprintf("/tmp/fz/s%d.yaml", s), append([]byte("#\n#\n"), y...), 0o644)
		}
	}
	fmt.Println("done", n)
}
