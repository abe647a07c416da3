package heartbeat

import (
	"testing"
	"time"
)

var start = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// TestBeats is the schedule of a status over time.
func TestBeats(t *testing.T) {
	ms := func(n int) time.Time { return start.Add(time.Duration(n) * time.Millisecond) }
	var b Beats
	for i, step := range []struct {
		at               int
		renewed, changed bool
		sent             bool // a send is due at this time
		next             int
	}{
		{at: 0, renewed: true, sent: true, next: 550},
		{at: 500, renewed: true, sent: true, next: 1050},
		{at: 600, renewed: true, changed: true, sent: true, next: 700},
		{at: 700, sent: true, next: 900},
		{at: 900, sent: true, next: 1050},
		{at: 1000, renewed: true, sent: true, next: 1550}, // the burst moves no heartbeat
		{at: 1300, renewed: true, next: 1550},             // load alone
		{at: 1455, renewed: true, sent: true, next: 2005}, // early, but not by much
		{at: 1500, renewed: true, next: 2005},
		{at: 2000, renewed: true, sent: true, next: 2550},
		{at: 2550, sent: true, next: 3100}, // not renewed
		{at: 2600, renewed: true, next: 3100},
		{at: 3100, renewed: true, sent: true, next: 3650},    // realigned with status updates
		{at: 3110, renewed: true, changed: true, next: 3150}, // not within 50 ms of the last
		{at: 3150, sent: true, next: 3210},
		{at: 3200, renewed: true, changed: true, sent: true, next: 3300}, // in place of the burst under way
	} {
		if step.changed {
			b.Changed(ms(step.at))
		}
		if step.renewed {
			b.Renewed(ms(step.at))
		}
		sent := !b.Next().After(ms(step.at))
		if sent {
			b.Sent(ms(step.at))
		}
		if got := b.Next(); sent != step.sent || !got.Equal(ms(step.next)) {
			t.Errorf("step %d at %d ms: sent %v, next at %v, want %v and %d ms", i, step.at, sent, got.Sub(start), step.sent, step.next)
		}
	}
}
