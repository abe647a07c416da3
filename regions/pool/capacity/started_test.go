package capacity

import (
	"testing"
	"time"
)

func TestGaugesOutweighACountOfStreams(t *testing.T) {
	var e Estimator
	now := time.Unix(1_000_000, 0)
	report := func(running, waiting int) {
		now = now.Add(time.Second)
		load := Load{Running: running, Waiting: waiting, Served: uint64(now.Unix())}
		e.Reported(now, e.Size(now, Given{Gauged: true, Default: 8}), Report{Load: load, KV: 100, Known: running + waiting})
	}
	for range 20 {
		report(7, 3)
	}
	for _, running := range []int{8, 7, 8, 8, 7} {
		e.Started(running)
	}
	if got := e.Shown(); got != (Proof{Running: 7, Full: true}) {
		t.Errorf("after first tokens that overtook another stream's end: %+v", got)
	}
	for range 3 {
		e.Started(8)
	}
	if got := e.Shown(); got != (Proof{Running: 8}) {
		t.Errorf("if the gauges are too low: %+v", got)
	}
}
