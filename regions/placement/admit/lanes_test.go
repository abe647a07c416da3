package admit_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// TestKeysTakeTurns queues requests and then frees enough slots for all. A request's name is its key and a
// number. Upper-case keys have high priority, and a name that ends in ? fits no free slot.
func TestKeysTakeTurns(t *testing.T) {
	for _, tt := range []struct {
		bound                   int
		arrive, refused, served string
	}{
		{9, "a1 a2 a3 b1 b2 c1", "", "a1 b1 c1 a2 b2 a3"},
		{9, "a1 a2 B1 B2 c1 C1", "", "B1 C1 B2 a1 c1 a2"},
		{9, "a1? a2 a3 b1? c1 c2", "", "a2 c1 a3 c2"},
		{4, "a1 a2 a3 a4 a5 b1 b2 b3 a6", "a5 a4 a3 b3 a6", "a1 b1 a2 b2"},
		{2, "a1 b1 c1", "c1", "a1 b1"},
		{3, "a1 a2 b1 C1", "a2", "C1 a1 b1"},
		{2, "A1 A2 b1", "b1", "A1 A2"},
	} {
		o := admit.DefaultOptions()
		o.Bound = tt.bound
		lines, free := admit.NewQueues(o), false
		var refused, served []string
		for name := range strings.FieldsSeq(tt.arrive) {
			req := admit.Entry{Request: core.Request{Model: llama, Key: strings.ToLower(name[:1])}}
			if req.Key != name[:1] {
				req.Class = core.ClassHigh
			}
			verdict := admit.Done
			if strings.HasSuffix(name, "?") {
				verdict, req.Frontend = admit.Pass, core.OpenAI
			}
			try := func(time.Time, admit.QueueState) admit.TryResult {
				if !free {
					return admit.Wait
				}
				return verdict
			}
			end := func(_ time.Time, err error) {
				if err != nil {
					refused = append(refused, name)
				} else {
					served = append(served, name)
				}
			}
			if _, err := lines.Offer(noon, req, noon, try, end); err != nil {
				end(noon, err)
			}
		}
		free = true
		lines.Free(noon, llama)
		if strings.Join(refused, " ") != tt.refused || strings.Join(served, " ") != tt.served {
			t.Errorf("%s: refused %v and served %v, want [%s] and [%s]", tt.arrive, refused, served, tt.refused, tt.served)
		}
	}
}
