package agent

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// target returns the site as a spillover target.
func (s *site) target(slots int) core.SpillTarget {
	return core.SpillTarget{Region: s.opts.Region, Endpoint: s.opts.Endpoints[0], Budget: core.Slots(slots)}
}

// sends publishes a spillover plan from the director until the region receives
// it.
func (m *members) sends(to *site, row core.SpillRow) {
	m.t.Helper()
	payload, err := wire.EncodeSpillRow(&row)
	if err != nil {
		m.t.Fatal(err)
	}
	rhumbtest.Eventually(m.t, testTimeout, func() bool {
		err := m.director.Publish(gossip.Record{
			Kind: wire.Kind_SPILL, Key: string(row.Source) + "/" + string(row.Model), Payload: payload,
			Audience: gossip.Audience{Role: gossip.RoleAgent, Region: row.Source},
		})
		if err != nil {
			m.t.Error(err)
		}
		have, ok := to.spill.Row(to.opts.Now(), row.Model)
		return ok && have.Table == row.Table
	}, "the gateway receives the spillover plan")
}

// checkSpilled compares a site's spilled requests with what is expected.
func (s *site) checkSpilled(direction string, want int) {
	s.t.Helper()
	if err := s.compareSpilled(direction, want); err != nil {
		s.t.Error(err)
	}
}

// compareSpilled returns an error unless the spillover counter has only the given series and value.
func (s *site) compareSpilled(direction string, want int) error {
	line := `rhumb_proxy_spilled_total{direction="` + direction + `",model="mistral"} `
	return testutil.GatherAndCompare(s.opts.Registry, strings.NewReader(
		"# HELP rhumb_proxy_spilled_total Spillover requests sent to another region (out) or received from one (in).\n"+
			"# TYPE rhumb_proxy_spilled_total counter\n"+line+strconv.Itoa(want)+"\n"), "rhumb_proxy_spilled_total")
}

// TestSpillOverByADirectorsRow checks spillover to a region that the gateway
// knows only from a director's plan.
func TestSpillOverByADirectorsRow(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us := m.start(m.options("us-east", "llama"))
	o, pods := m.options("eu-west", "mistral")
	o.Gossip.Seeds = nil // keep it out of gossip
	eu := m.start(o, pods)
	ask := func(fields ...string) (*http.Response, string) {
		t.Helper()
		res, text, err := us.do(http.MethodPost, us.url("/v2/models/mistral/generate"), unaryPrompt("q", 3), fields...)
		if err != nil {
			t.Fatal(err)
		}
		return res, text
	}
	if res, text := ask(); res.StatusCode != http.StatusNotFound {
		t.Errorf("before the plan: %s %s", res.Status, text)
	}
	row := spillRowFrom("us-east", "mistral", eu.target(8))
	row.Table = 1
	m.sends(us, row)
	res, text := ask()
	if res.StatusCode != http.StatusOK || res.Header.Get(proxy.RegionHeader) != "eu-west" || !strings.Contains(text, `"model_name":"mistral"`) {
		t.Errorf("with the plan: %s from %q: %s", res.Status, res.Header.Get(proxy.RegionHeader), text)
	}
	const tokens = 12
	x, err := us.open("mistral", "s", tokens)
	if err != nil {
		t.Fatal(err)
	}
	if from := x.res.Header.Get(proxy.RegionHeader); from != "eu-west" {
		t.Errorf("a stream from %q", from)
	}
	if events, err := x.readRemaining(); err != nil || events != tokens {
		t.Errorf("a stream of %d events, %v", events, err)
	}
	us.checkSpilled("out", 2)
	eu.checkSpilled("in", 2)

	// One hop and no more: what was spilled once is not spilled again.
	word := spilltoken.Issue(eu.opts.Gossip.Identity, "us-east", core.Query{Request: core.Request{Model: "mistral"}}, time.Now())
	if res, text := ask(proxy.SpillHeader, word); res.StatusCode != http.StatusServiceUnavailable ||
		res.Header.Get(proxy.RegionHeader) != "us-east" || res.Header.Get(proxy.NotStartedHeader) == "" {
		t.Errorf("a request on its second hop: %s from %q: %s", res.Status, res.Header.Get(proxy.RegionHeader), text)
	}
	// A client cannot impersonate a region.
	for _, word := range []string{word, "eu-west"} {
		if res, text := ask(proxy.SpillHeader, word); res.StatusCode != http.StatusServiceUnavailable || res.Header.Get(proxy.RegionHeader) != "" {
			t.Errorf("with a bad spillover token: %s from %q: %s", res.Status, res.Header.Get(proxy.RegionHeader), text)
		}
	}
	eu.checkSpilled("in", 2)

	// Nor does it come back from a region that has lost its pods meanwhile, even
	// if that one would send its own clients here.
	for _, p := range eu.pods {
		p.Crash()
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return !eu.ready() }, "eu-west has no pod left")
	eu.spill.Heard(time.Now(), spillRowFrom("eu-west", "mistral", us.target(8)))
	if res, text := ask("Rhumb-Max-Wait", "0.3"); res.StatusCode != http.StatusServiceUnavailable || res.Header.Get(proxy.RegionHeader) != "us-east" {
		t.Errorf("with no pod anywhere: %s from %q: %s", res.Status, res.Header.Get(proxy.RegionHeader), text)
	}
	// The request is offered once, and a second time only if the first rejection arrives early enough in its
	// wait. Either way, nothing comes back: there is no "in" series.
	if us.compareSpilled("out", 3) != nil {
		us.checkSpilled("out", 4)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return len(us.spill.Out()) == 0 }, "no place stays taken")
}

// TestSpillOverPassesOverALostRegion has the row's first region refuse
// connections: the client gets its answer from the second.
func TestSpillOverPassesOverALostRegion(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us := m.start(m.options("us-east", "llama"))
	eu := m.start(m.options("eu-west", "mistral"))
	dead := free(t)
	row := spillRowFrom("us-east", "mistral", core.SpillTarget{
		Region: "ap-northeast", Endpoint: core.Endpoint{Scheme: "http", Host: dead.Addr().String(), Port: dead.Port()}, Budget: core.Slots(8),
	}, eu.target(8))
	row.Table = 1
	m.sends(us, row)
	for i := range 3 {
		res, text, err := us.do(http.MethodPost, us.url("/v2/models/mistral/generate"), unaryPrompt("q", 2))
		if err != nil || res.StatusCode != http.StatusOK || res.Header.Get(proxy.RegionHeader) != "eu-west" {
			t.Errorf("request %d: %v %s, %v", i, res, text, err)
		}
	}
}

// TestSpillOverWithoutDirectors checks spillover based on gossiped statuses
// alone.
func TestSpillOverWithoutDirectors(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	eu := m.start(m.options("eu-west", "llama", "mistral"))
	us := m.start(m.options("us-east", "llama"))
	rhumbtest.Eventually(t, testTimeout, func() bool {
		res, _, err := us.do(http.MethodPost, us.url("/v2/models/mistral/generate"), unaryPrompt("q", 2))
		if err != nil {
			t.Error(err)
			return true
		}
		return res.StatusCode == http.StatusOK && res.Header.Get(proxy.RegionHeader) == "eu-west"
	}, "us-east sends a request on to eu-west")
	// Local pods are preferred until the last one is gone.
	from := func() string {
		res, _, err := us.do(http.MethodPost, us.url("/v2/models/llama/generate"), unaryPrompt("q", 2))
		if err != nil || res.StatusCode != http.StatusOK {
			return ""
		}
		return res.Header.Get(proxy.RegionHeader)
	}
	if got := from(); got != "us-east" {
		t.Errorf("with pods of its own, us-east sends a request to %q", got)
	}
	for _, p := range us.pods {
		p.Crash()
	}
	// Until the crashes are noticed a request may try three dead pods and give up.
	rhumbtest.Eventually(t, testTimeout, func() bool { return from() == "eu-west" }, "requests spill over once no local pod is left")
	if eu.pool.Models(time.Now(), nil)[0].Arrivals == 0 {
		t.Error("eu-west had no arrivals")
	}
}

func TestRequestRecordSaysWhyItLeft(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	us, eu := m.start(m.options("us-east", "llama")), m.start(m.options("eu-west", "mistral"))
	row := spillRowFrom("us-east", "mistral", eu.target(8))
	row.Table = 1
	m.sends(us, row)
	res, text, err := us.do(http.MethodPost, us.url("/v2/models/mistral/generate"), unaryPrompt("q", 3))
	if err != nil || res.StatusCode != http.StatusOK {
		t.Fatal(text, err)
	}
	rhumbtest.Eventually(t, testTimeout, func() bool {
		_, record := us.get(us.adminURL("/api/v1/requests"))
		return strings.Contains(record, `"no-local-pod"`)
	}, "the record gives the reason")
}

func TestSettingsLeaveTheLoadToDirectors(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("us-east", "llama")
	us := m.start(o, pods)
	for _, step := range []struct {
		onlyWhenFull bool
		balance      string
		want         bool
	}{{false, "cache-aware", true}, {true, "cache-aware", false}, {false, "least-connections", true}, {false, "ip-hash", false}} {
		o.SpillOnlyWhenFull, o.Balance = step.onlyWhenFull, step.balance
		if err := us.Reload(o); err != nil {
			t.Fatal(err)
		}
		if got := us.Status().Models[0].CanForward; got != step.want {
			t.Errorf("%+v: portable is %t", step, got)
		}
	}
}
