package loadreport

import (
	"testing"
	"time"
)

func TestSchedule(t *testing.T) {
	s := Schedule{Changed: true}
	for i, x := range []struct {
		at   int // ms
		news bool
		wait int  // ms; -1 if no report is due
		busy bool // content of the report, if one is sent
		size int
	}{
		{at: 0, wait: 0, size: 20},
		{at: 0, wait: 500, size: 20}, // an empty report is repeated
		{at: 500, wait: 0, size: 20},
		{at: 1000, wait: 0, size: 20},
		{at: 1500, wait: 0, size: 20},
		{at: 2000, wait: -1},
		{at: 9000, wait: -1},
		{at: 9001, news: true, wait: 0, busy: true, size: 100},
		{at: 9002, news: true, wait: 49},
		{at: 9050, wait: 1},
		{at: 9051, wait: 0, busy: true, size: 999},
		{at: 9052, wait: 499}, // unchanged
		{at: 9551, wait: 0, busy: true, size: 1000},
		{at: 9560, news: true, wait: 91}, // it takes two packets, and half as often
		{at: 9651, wait: 0, busy: true, size: 20_000},
		{at: 9700, news: true, wait: 451},
		{at: 10_151, wait: 0, size: 20},
		{at: 10_651, wait: 0, size: 20},
		{at: 11_151, wait: 0, size: 20},
		{at: 11_651, wait: 0, size: 20},
		{at: 12_151, wait: -1},
	} {
		now := time.UnixMilli(int64(x.at))
		s.Changed = s.Changed || x.news
		wait := s.Wait(now)
		if want := time.Duration(x.wait) * time.Millisecond; wait != want && (x.wait >= 0 || wait >= 0) {
			t.Errorf("step %d at %d ms: wait %v, want %v", i+1, x.at, wait, want)
		}
		if wait == 0 {
			s.MarkSent(now, x.busy, x.size)
		}
	}
}
