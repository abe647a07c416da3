package preflight

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestEmpties compares the estimate with 400 simulated drains, for exponential service times and for drill-like
// ones capped at 1,024 tokens (five times the mean).
func TestEmpties(t *testing.T) {
	const mean = 8 * time.Second
	random := rand.New(rand.NewPCG(1, 2))
	lengths := map[string]func() float64{ // in mean service times
		"exponential": random.ExpFloat64,
		"of answers":  func() float64 { return min(5, math.Exp(random.NormFloat64()*0.8-0.8*0.8/2)) },
	}
	for _, c := range []struct {
		rate   float64 // requests per mean service time
		coming time.Duration
	}{{1, 0}, {10, 0}, {100, 0}, {10, 20 * time.Second}, {100, 20 * time.Second}, {100, 2 * time.Second}} {
		for name, length := range lengths {
			const drains = 400
			ended, told := 0.0, 0.0
			until := float64(c.coming) / float64(mean)
			for range drains {
				now, last := 0, until
				for at := -30.0; at < until; at += random.ExpFloat64() / c.rate {
					if at > 0 && random.Float64() > (until-at)/until {
						continue // routed elsewhere
					}
					end := at + length()
					if at <= 0 && end > 0 {
						now++
					}
					last = max(last, end)
				}
				ended += last
				d, ok := Empties([]core.ModelStatus{{InFlight: uint32(now), Residence: core.MicrosOf(mean)}}, c.coming)
				if !ok {
					t.Fatal("it is not known")
				}
				told += float64(max(d, c.coming)) / float64(mean)
			}
			if off := told / ended; off < 0.7 || off > 1.3 {
				t.Errorf("%s, %.0f running, arrivals for %v: estimated %.1f service times, took %.1f", name, c.rate, c.coming, told/drains, ended/drains)
			}
		}
	}
	if _, ok := Empties([]core.ModelStatus{{InFlight: 1}}, 0); ok {
		t.Error("got an estimate without a service time")
	}
	queued := core.ModelStatus{InFlight: 1, Queued: 9, Wait: core.MicrosOf(time.Minute), Residence: core.MicrosOf(mean)}
	if d, _ := Empties([]core.ModelStatus{queued}, 0); d < time.Minute+mean || d > time.Minute+2*mean {
		t.Errorf("with a minute's queue: %v", d)
	}
}
