package agent

import (
	"cmp"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

func TestGRPCStreamWaitsInAFullRegion(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us, eu := m.start(m.options("us-east", "mistral")), m.start(m.options("eu-west", "llama"))
	req := regions.Request{Model: "llama"}
	regionstest.Eventually(t, testTimeout, func() bool {
		return us.holdersOf(&req).IsAble("eu-west")
	}, "the other region's listing has arrived")
	row := spillRowFrom("us-east", "llama", eu.target(0))
	row.Table = 1
	m.sends(us, row)
	var held []*pool.Lease
	for l, _ := eu.pool.Claim(time.Now(), req); l != nil; l, _ = eu.pool.Claim(time.Now(), req) {
		held = append(held, l)
	}
	stream := us.openGRPCStream()
	if err := cmp.Or(stream.Send(streamRequest("llama", "1", "hello", 3)), stream.CloseSend()); err != nil {
		t.Fatal(err)
	}
	regionstest.Eventually(t, testTimeout, func() bool { return eu.proxy.WaitingFor("llama") == 1 }, "the stream waits where its model is")
	if out := us.spill.Out(); len(out) > 0 {
		t.Errorf("it counts as demand in a region that lacks the model: %v", out)
	}
	for _, l := range held {
		l.Done(time.Now(), regions.Outcome{End: regions.EndClientGone})
	}
	if text, told, err := readToEnd(stream); text != expectedText("llama", "hello", 3) {
		t.Errorf("got %q, %q, %v", text, told, err)
	}
}
