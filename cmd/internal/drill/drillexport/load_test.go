package drillexport

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestAPeakWithoutACacheMissDoesNotTightenTheObjective(t *testing.T) {
	var l load
	l.ContextTokens = 5e6
	l.UsualTail = usage.Duration(4 * time.Second)
	l.Peak.ContextTokens = l.ContextTokens
	l.Peak.Slowest = usage.Duration(time.Second)
	if got := l.Objective(); got != 9*time.Second {
		t.Errorf("got %s, want 9s", got)
	}
}
