package sendqueue

import (
	"fmt"
	"testing"
)

func TestLane(t *testing.T) {
	l := New(3)
	for i, x := range []struct {
		key  string
		fits bool
	}{{"a", true}, {"b", true}, {"a", true}, {"c", true}, {"d", false}, {"b", true}} {
		if got := l.Put(x.key, []byte(fmt.Sprint(x.key, i))); got != x.fits {
			t.Errorf("message %d: Put = %v", i, got)
		}
	}
	for _, want := range []string{"a2", "b5", "c3", ""} {
		if got := string(l.Take()); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if !l.Put("d", []byte("d")) || l.Len() != 1 {
		t.Error("there is no room after all were taken")
	}
}
