package agent

import (
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

func TestForwardedRequestCountsOnceAndWithItsWait(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us, eu := m.start(m.options("us-east", "mistral")), m.start(m.options("eu-west", "llama"))
	req := core.Query{Request: core.Request{Model: "llama"}}
	rhumbtest.Eventually(t, testTimeout, func() bool { return us.holdersOf(&req).IsAble("eu-west") }, "the other region's listing has arrived")
	row := spillRowFrom("us-east", "llama", eu.target(0))
	row.Table = 1
	m.sends(us, row)
	var held []*pool.Lease
	for l, _ := eu.pool.Claim(time.Now(), req); l != nil; l, _ = eu.pool.Claim(time.Now(), req) {
		held = append(held, l)
	}
	done := make(chan error, 1)
	go func() {
		_, _, err := us.do(http.MethodPost, us.url("/v2/models/llama/generate_stream"), prompt("1", 3))
		done <- err
	}()
	rhumbtest.Eventually(t, testTimeout, func() bool { return eu.local.Queue.WaitingFor("llama") == 1 }, "the request waits where its model is")
	modelsOf := func(s *site) []overload.Model { return s.Backends().Pressure[0].Models }
	if from, to := modelsOf(us), modelsOf(eu); len(from) > 0 || len(to) != 1 || to[0].All() != (overload.Requests{Queued: 1}) {
		t.Errorf("got %+v and %+v, want one queued request in the second region", from, to)
	}
	const waitMillis = 200
	queued := time.Now()
	rhumbtest.Eventually(t, testTimeout, func() bool { return time.Since(queued).Milliseconds() > waitMillis }, "the wait is long enough to show")
	for _, l := range held {
		l.Done(time.Now(), core.Outcome{End: core.EndClientGone})
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if got := modelsOf(eu); len(got) != 1 || got[0].Samples != 1 || got[0].TTFT < waitMillis {
		t.Errorf("got %+v, want one first token after at least %d ms", got, waitMillis)
	}
}
