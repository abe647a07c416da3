package retry

import (
	"testing"
	"time"
)

func TestSteadyOutputClearsTheKills(t *testing.T) {
	for name, c := range map[string]struct {
		result Result
		want   int
	}{
		"moved after a minute":           {Result{At: Pod, Cause: Moved, Flowed: time.Minute}, 0},
		"stalled after a minute":         {Result{At: Pod, Cause: Stalled, Flowed: time.Minute}, 0},
		"peer lost after a minute":       {Result{At: Peer, Cause: Lost, Flowed: time.Minute}, 0},
		"peer's pod died after a minute": {Result{At: Peer, Cause: Told, Flowed: time.Minute, Kills: 1}, 1},
		"moved at once":                  {Result{At: Pod, Cause: Moved, Flowed: time.Millisecond}, 1},
		"peer lost before any output":    {Result{At: Peer, Cause: Lost}, 1},
		"peer's pod died at once":        {Result{At: Peer, Cause: Told, Flowed: time.Millisecond, Kills: 2}, 2},
	} {
		var p Policy
		p.CarryKill()
		c.result.Stage = Shown
		for range 2 { // an attempt may be noted twice
			p.kills.note(c.result.Begun, c.result, Alive)
			if got := p.Kills(); got != c.want {
				t.Errorf("%s: %d kills, want %d", name, got, c.want)
			}
		}
	}
}
