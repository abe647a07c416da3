package conversations

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestLongTurnsAvoidTheFullerCache(t *testing.T) {
	const shared = 30 * k
	for name, c := range map[string]struct {
		running []int // tokens of the conversations on pod 1, which are numbered from 0
		next    *core.Request
		want    bool
	}{
		"a new one, with ample room":         {[]int{50 * k}, prompt(9, 45*k, shared), false},
		"a new one, over half full":          {[]int{120 * k}, prompt(9, 45*k, shared), true},
		"a short one":                        {[]int{120 * k}, prompt(9, 20*k, 0), false},
		"a question on the pod's text":       {[]int{120 * k}, prompt(9, 32*k, shared), false},
		"a running one, over half full":      {[]int{110 * k, 80 * k}, prompt(0, 111*k, shared), false},
		"a running one, in a cache too full": {[]int{110 * k, 120 * k}, prompt(0, 111*k, shared), true},
	} {
		r := newRegion(Spill)
		r.pods = []Pod{{Name: 1, Tokens: 200 * k}, {Name: 2, Tokens: 200 * k}}
		r.pass(time.Second)
		for conversation, tokens := range c.running {
			r.send(r.a, prompt(conversation, tokens, shared))
		}
		turn := r.arrive(r.a, c.next)
		if got := r.a.Overfills(turn, 1, r.a.MeanFill(turn)); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
