package place

import (
	"testing"
	"time"
)

func TestMovesAreSpreadOverTheLastSeconds(t *testing.T) {
	const interval = 250 * time.Millisecond
	deadline := time.Unix(1000, 0)
	running := 170
	for now := deadline.Add(-time.Minute); running > 0; now = now.Add(interval) {
		n, left := MovesDue(now, deadline, interval, running), deadline.Sub(now)
		if n > 10 || n > 0 && (left > MovesBegin || left < movesEnd) {
			t.Fatalf("%d streams move %v before the deadline", n, left)
		}
		running -= n
	}
	if n := MovesDue(deadline.Add(time.Hour), deadline, interval, 7); n != 7 {
		t.Errorf("%d of 7 streams move after the deadline", n)
	}
}
