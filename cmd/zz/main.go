package main

import (
	"context"
	"fmt"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine"
	"os"
	"strconv"
	"time"
)

func main() {
	b, _ := os.ReadFile(os.Args[1])
	d, err := simulations.Parse(os.Args[1], b)
	if err != nil {
		panic(err)
	}
	step, _ := strconv.Atoi(os.Args[2])
	if len(os.Args) > 3 {
		s, _ := strconv.Atoi(os.Args[3])
		d.Seed = uint64(s)
	}
	var last engine.Planning
	n := 0
	harm := 0
	failed := 0
	engine.Watch(context.Background(), d, &engine.Rhumb{}, engine.Observer{Planned: func(p engine.Planning) {
		if p.Director == 0 {
			last = p
		}
	},
		Harmed: func(engine.Harm) { harm++ }, Ended: func(_ uint64, r simulations.Request) {
			if r.Failed {
				failed++
			}
		},
		Second: func(w *engine.World) {
			n++
			if n%step != 0 || last.Table == nil || w.Now() > d.For {
				return
			}
			for _, m := range last.Table.Models() {
				fmt.Printf("%3d %s h%d f%d", w.Now()/time.Second, m, harm, failed)
				for i, s := range last.Table.Services[m].Supply {
					if s.Tier == 5 {
						continue
					}
					fmt.Printf(" | %s t%d L%d/%d P%d F%d T%d S%d R%d", last.Table.Regions[i].ID, s.Tier, s.Load/1000, s.Capacity/1000, s.Planned/1000, s.Failing, s.TTFT/1000, s.Slowdown/1000, s.Residence/1000)
				}
				fmt.Println()
			}
			harm, failed = 0, 0
		}})
}
