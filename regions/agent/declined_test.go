package agent

import (
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func TestDeclinedSpilloverIsNoFailure(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us, _ := m.options("us-east", "llama")
	o, pods := m.options("eu-west", "llama")
	o.FixedSlots = true
	eu := m.start(o, pods)
	req := core.Query{Request: core.Request{Model: "llama"}}
	for l, _ := eu.pool.Claim(time.Now(), req); l != nil; l, _ = eu.pool.Claim(time.Now(), req) {
		defer l.Done(time.Now(), core.Outcome{End: core.EndClientGone})
	}
	token := spilltoken.Issue(us.Gossip.Identity, "eu-west", req, time.Now())
	res, text, err := eu.do(http.MethodPost, eu.url("/v2/models/llama/generate"), unaryPrompt("q", 3), proxy.SpillHeader, token)
	if err != nil || res.Header.Get(proxy.NotStartedHeader) == "" {
		t.Fatal(text, err)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool {
		return testutil.CollectAndCount(eu.opts.Registry, "rhumb_gateway_spillover_declined_total") == 1
	}, "the refusal is counted")
	_, metrics := eu.get(eu.adminURL("/metrics"))
	if strings.Contains(metrics, "rhumb_proxy_requests_total{") || strings.Contains(metrics, `route="generate"`) || eu.Status().Models[0].Failures > 0 {
		t.Errorf("the refusal counts as a request:\n%s", metrics)
	}
}

func TestLastPeerWithoutThePortIsFinal(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, _ := m.options("eu-west", "mistral")
	pods, found := m.pods("eu-west", "mistral")
	for i := range found {
		found[i].OpenAI = netip.AddrPort{}
	}
	source, err := discovery.NewStatic(found)
	if err != nil {
		t.Fatal(err)
	}
	o.Sources = []discovery.Source{source}
	us, eu := m.start(m.options("us-east", "llama")), m.start(o, pods)
	row := spillRowFrom("us-east", "mistral", eu.target(8))
	row.Table = 1
	m.sends(us, row)
	res, text, err := us.do(http.MethodPost, us.url("/v1/completions"), `{"model":"mistral","prompt":"a"}`)
	if err != nil || res.StatusCode != http.StatusNotImplemented || res.Header.Get(proxy.ReasonHeader) != "no-port" {
		t.Errorf("got %s, error %v; want no-port", text, err)
	}
}
