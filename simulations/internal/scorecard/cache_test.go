package scorecard

import "testing"

func TestCacheEvictsTheEndOfTheOldestText(t *testing.T) {
	r := newRun(plain(t, Continuous, TellsGauges, 3)) // 12,000 tokens
	for i, step := range []struct {
		document uint64
		cached   int
	}{{1, 0}, {1, 5000}, {2, 0}, {3, 0}, {2, 5000}, {1, 1970}} {
		j := &job{call: call{document: step.document, shared: 5000, prompt: 5010, tokens: 1}, done: func() {}}
		r.pods[0].add(j)
		r.pass(2000 * ms)
		if j.cached != step.cached {
			t.Errorf("call %d: %d tokens were cached, want %d", i, j.cached, step.cached)
		}
	}
}
