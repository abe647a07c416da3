package agent

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestBoundKeyDoesNotWaitForAnotherRegionsModel(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	m.count = 1
	o, pods := m.options("eu-west", "llama")
	o.Keys = ringWith(t, keyring.Key{ID: "bound", Regions: []core.RegionID{"eu-west"}})
	o.Routes = []names.Route{
		alias("far", "big", ""), alias("far-then-near", "big", "llama"), alias("near-then-far", "llama", "big"),
		{Name: "split", Targets: []names.Target{{Model: "big", Weight: 99}, {Model: "llama", Weight: 1}}},
	}
	eu := m.start(o, pods)
	m.start(m.options("us-east", "big"))
	rhumbtest.Eventually(t, testTimeout, func() bool {
		return eu.holdersOf(&core.Query{Request: core.Request{Model: "big"}}).IsAble("us-east")
	}, "the other region's listing has arrived")
	expect := func(model string, status int, text string, headers ...string) {
		t.Helper()
		request := fmt.Sprintf(`{"model":%q,"prompt":"hi","max_tokens":1}`, model)
		res, body, err := eu.do(http.MethodPost, eu.url("/v1/completions"), request, append(headers, "X-Api-Key", tokenOf("bound"))...)
		if err != nil || res.StatusCode != status || !strings.Contains(body, text) {
			t.Errorf("%s: got %s, %v; want %d %s", model, body, err, status, text)
		}
	}
	const reason = "only in the regions [eu-west]"
	expect("big", http.StatusNotFound, reason)
	expect("far", http.StatusNotFound, reason)
	expect("far-then-near", http.StatusOK, "")
	expect("split", http.StatusOK, "")

	stream := eu.streamAs(tokenOf("bound"))
	_ = stream.Send(streamRequest("big", "1", "hi", 1))
	if _, told, err := readToEnd(stream); !strings.Contains(fmt.Sprint(told, err), reason) {
		t.Errorf("a gRPC stream got %q, %v", told, err)
	}

	rhumbtest.Eventually(t, testTimeout, func() bool { return len(eu.usageRows()) > 0 && eu.usageRows()[0].Requests == 2 }, "both requests have ended")
	req := core.Query{Request: core.Request{Model: "llama"}}
	for l, _ := eu.pool.Claim(time.Now(), req); l != nil; l, _ = eu.pool.Claim(time.Now(), req) {
		t.Cleanup(func() { l.Done(time.Now(), core.Outcome{End: core.EndClientGone}) })
	}
	expect("near-then-far", http.StatusTooManyRequests, "busy", "Rhumb-Max-Wait", "0")
}
