package guard

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestRehomeClosesOnceByAge(t *testing.T) {
	opened, ages := time.Unix(1e9, 0), core.AgeRange{Min: 20 * time.Second, Max: time.Minute}
	middle := func(n int64) int64 { return n / 2 }
	for age, want := range map[time.Duration]bool{19 * time.Second: false, 20 * time.Second: true, 59 * time.Second: true, time.Minute: false} {
		var s Schedule
		s.Open(opened, 0, middle)
		now := opened.Add(age)
		if got := s.Rehome(now, ages, LeaveOver, middle); got != want {
			t.Errorf("age %v: scheduled = %v, want %v", age, got, want)
		}
		if s.Rehome(now, ages, 0, middle) {
			t.Errorf("age %v: a repeated request scheduled another close", age)
		}
		// Canceling a close that Leave scheduled must not cancel this one.
		s.Leave(now, "llama", core.Whole, time.Hour, middle)
		s.Leave(now, "llama", 0, time.Hour, middle)
		if early, due := s.Due(now.Add(LeaveOver/2-1)), s.Due(now.Add(LeaveOver/2)); early || due != want {
			t.Errorf("age %v: due early = %v, due = %v, want false and %v", age, early, due, want)
		}
	}
}
