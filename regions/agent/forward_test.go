package agent

import (
	"cmp"
	"net/http"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// startBesideFullRegion starts us, which lacks llama, and eu, whose slots for it are all held.
func startBesideFullRegion(t *testing.T) (us, eu *site, held []*pool.Lease) {
	t.Helper()
	m := newMembers(t)
	us, eu = m.start(m.options("us-east", "mistral")), m.start(m.options("eu-west", "llama"))
	req := core.Query{Request: core.Request{Model: "llama"}}
	rhumbtest.Eventually(t, testTimeout, func() bool {
		return us.holdersOf(&req).IsAble("eu-west")
	}, "the other region's listing has arrived")
	row := spillRowFrom("us-east", "llama", eu.target(0))
	row.Table = 1
	m.sends(us, row)
	for l, _ := eu.pool.Claim(time.Now(), req); l != nil; l, _ = eu.pool.Claim(time.Now(), req) {
		held = append(held, l)
	}
	return us, eu, held
}

func TestQueueTimeIncludesAWaitThatEndsInAnotherRegion(t *testing.T) {
	t.Parallel()
	us, _, _ := startBesideFullRegion(t)
	res, _, err := us.do(http.MethodPost, us.url("/v2/models/llama/generate"), unaryPrompt("q", 3), "Rhumb-Max-Wait", "1")
	if err != nil || res.StatusCode == http.StatusOK {
		t.Fatalf("got %v, %v", res, err)
	}
	var records []usage.Request
	rhumbtest.Eventually(t, testTimeout, func() bool {
		records = us.gateway.Requests(usage.Filter{Model: "llama", Limit: 1})
		return len(records) > 0
	}, "the request's record")
	if r := records[0]; time.Duration(r.Queue) < 900*time.Millisecond || r.Queue > r.Took {
		t.Errorf("it queued for %v of %v", time.Duration(r.Queue), time.Duration(r.Took))
	}
}

func TestGRPCStreamWaitsInAFullRegion(t *testing.T) {
	t.Parallel()
	us, eu, held := startBesideFullRegion(t)
	stream := us.openGRPCStream()
	if err := cmp.Or(stream.Send(streamRequest("llama", "1", "hello", 3)), stream.CloseSend()); err != nil {
		t.Fatal(err)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return eu.local.Queue.WaitingFor("llama") == 1 }, "the stream waits where its model is")
	if out := us.spill.Out(); len(out) > 0 {
		t.Errorf("it counts as demand in a region that lacks the model: %v", out)
	}
	for _, l := range held {
		l.Done(time.Now(), core.Outcome{End: core.EndClientGone})
	}
	if text, told, err := readToEnd(stream); text != expectedText("llama", "hello", 3) {
		t.Errorf("got %q, %q, %v", text, told, err)
	}
}
