package agent

import (
	"testing"
	"time"
)

func TestWaitForReceipts(t *testing.T) {
	for name, c := range map[string]struct {
		receipts, directors int64
		linger, limit       time.Duration
	}{
		"slow directors": {0, 2, time.Minute, 20 * time.Second},
		"one has it":     {1, 2, time.Minute, 3 * time.Second},
		"all have it":    {2, 2, time.Minute, 0},
		"no director":    {0, 0, time.Minute, 0},
		"no linger":      {0, 2, 0, 3 * time.Second},
	} {
		var waited time.Duration
		for waited < time.Hour && awaitsReceipt(c.receipts, c.directors, waited, c.linger) {
			waited += time.Second
		}
		if waited != c.limit {
			t.Errorf("%s: waited %v, want %v", name, waited, c.limit)
		}
	}
}
