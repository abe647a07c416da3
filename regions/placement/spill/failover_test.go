package spill

import (
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestFailover(t *testing.T) {
	const unknown = -1
	s := usAgent("us/a", known(nil))
	for _, step := range []struct {
		what       string
		second     int
		sent, want int
	}{
		{"an older director sends no figure", 0, unknown, unknown},
		{"zero is a figure", 1, 0, 0},
		{"a rise applies at once", 2, 40, 40},
		{"an older director does not erase it", 3, unknown, 40},
		{"another director sends less", 20, 30, 40},
		{"in the next period too", 40, 30, 40},
		{"and again", 60, 30, 40},
		{"the peak is forgotten after two periods", 80, 30, 30},
		{"only older directors are left", 109, unknown, 30},
		{"the figure expires with its row", 110, unknown, unknown},
		{"an expired peak does not return", 111, 10, 10},
	} {
		row, now := rowFrom("us", "llama"), at(1000*step.second)
		if step.sent != unknown {
			row.Failover, row.HasFailover = core.Slots(step.sent), true
		}
		s.Heard(now, row)
		if got, ok := s.Failover(now)["llama"]; ok != (step.want != unknown) || ok && got != core.Slots(step.want) {
			t.Errorf("%s: got %d thousandths (known: %v), want %d slots", step.what, got, ok, step.want)
		}
	}
}
