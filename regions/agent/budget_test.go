package agent

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/tenants/issuertest"
)

// unitPerToken makes each token of output cost one unit.
var unitPerToken = budget.Price{Output: 1e6 * budget.Unit}

func teamWith(units usage.Money) budget.Team {
	return budget.Team{Limits: quota.Limits{Budget: units * budget.Unit}}
}

// spent returns what the site counts of its only team's budget.
func (s *site) spent() usage.Money {
	return usage.Money(s.keyLimits(usage.Filter{Limit: 1}).(usage.Limits).Teams[0].Limits[0].Used)
}

// expectCost checks the team's budget and the sum of its records.
func expectCost(what string, units usage.Money, sites ...*site) {
	t := sites[0].t
	t.Helper()
	<-time.After(time.Second)
	var recorded usage.Money
	for _, s := range sites {
		for _, r := range s.gateway.Requests(usage.Filter{Limit: 500}) {
			if r.Team == "research" {
				recorded += r.Cost
			}
		}
	}
	for _, s := range sites {
		if want := units * budget.Unit; s.spent() != want || recorded != want {
			t.Errorf("%s: %s counts %v and the records have %v, want %v", what, s.opts.Region, s.spent(), recorded, want)
		}
	}
}

// generateAs streams tokens from llama, and returns the status and the body.
func (s *site) generateAs(token string, tokens int) (int, string) {
	res, text, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate_stream"), prompt("", tokens), "X-Api-Key", token)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, text
}

func TestFleetSharesABudgetUntilMarch(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	dir, march := t.TempDir(), time.Date(2000, time.March, 1, 0, 0, 0, 0, time.UTC)
	inFleetAt(t, march.Add(-time.Minute), 0, func(m *members) {
		t := m.t
		m.count, m.token = 1, 50*time.Millisecond
		m.change(budget.PriceKind, "llama", unitPerToken)
		m.change(budget.TeamKind, "research", teamWith(205))
		setKey := func(i int, secret string) {
			m.change(changeset.Key, fmt.Sprint("k", i), keyring.Key{Hash: keyring.Hash(nil, secret), Unpeppered: true, Team: "research"})
		}
		for i := range 5 {
			setKey(i, "secret")
		}
		startAll := func(agent string) (sites []*site) {
			for _, region := range []core.RegionID{"eu-west", "us-east", "ap-south"} {
				o, pods := m.options(region, "llama")
				o.Keys, o.Gossip.Name = ringOf(t), string(region)+agent
				if sites == nil { // the others have no disk
					o.StateFile = filepath.Join(dir, "limits")
				}
				sites = append(sites, m.start(o, pods))
			}
			<-time.After(ledgerWait)
			return sites
		}
		sites := startAll("/old")
		var clients sync.WaitGroup
		for i := range 30 {
			clients.Go(func() { sites[i%3].generateAs(tokenOf(fmt.Sprint("k", i%5)), 10) })
			<-time.After(2 * quota.Tick)
		}
		clients.Wait()
		expectCost("30 requests of 10 units", 210, sites...)

		for _, s := range sites {
			s.stop()
			_ = s.end() // checked when the test ends
		}
		setKey(0, "rotated")
		sites = startAll("/new")
		for _, s := range sites {
			const want = "the team research has used its monthly budget of 205; it reopens on 2000-03-01"
			if code, text := s.generateAs("rhumb_k0_rotated", 1); code != http.StatusTooManyRequests || !strings.Contains(text, want) {
				t.Errorf("after a restart and a rotation: %d %s", code, text)
			}
		}
		<-time.After(time.Until(march))
		sites[1].generateAs("rhumb_k0_rotated", 2)
		expectCost("in March", 2, sites...)
	})
}

func TestCostOfSpilledAndResumedRequests(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.change(budget.PriceKind, "llama", unitPerToken)
		m.change(budget.TeamKind, "research", teamWith(50))
		start := func(region core.RegionID, model string) *site {
			o, pods := m.options(region, model)
			o.resumes(m.t)
			o.Keys = ringWith(m.t, keyring.Key{ID: "alice", Team: "research"})
			return m.start(o, pods)
		}
		us, eu := start("us-east", "mistral"), start("eu-west", "llama")
		row := spillRowFrom("us-east", "llama", eu.target(8))
		row.Table = 1
		m.sends(us, row)
		<-time.After(ledgerWait)
		us.generateAs(tokenOf("alice"), 7)
		expectCost("spilled", 7, us, eu)

		cut := make(chan int, 1)
		time.AfterFunc(10*m.token, func() { cut <- eu.pods[0].CutStreams() + eu.pods[1].CutStreams() + eu.pods[2].CutStreams() })
		eu.generateAs(tokenOf("alice"), 30)
		if <-cut == 0 {
			m.t.Error("no stream was cut")
		}
		expectCost("resumed", 37, us, eu)

		stream := eu.streamAs(tokenOf("alice"))
		for i := range 9 {
			_ = stream.Send(streamRequest("llama", fmt.Sprint(i), "hi", 5)) // the stream's status tells
		}
		if _, _, err := readToEnd(stream); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "reopens on") {
			m.t.Errorf("the stream ended with %v", err)
		}
		expectCost("a burst on a gRPC stream", 52, us, eu)
	})
}

func TestCostAtAProvider(t *testing.T) {
	withProvider(t, func(int64, string) hostedReply { return hostedReply{http.StatusOK, hostedChunk + hostedEnd} }, func(s *hostedSite) {
		o := s.opts
		o.Keys = ringWith(s.t, keyring.Key{ID: "paid", Team: "research", Providers: []string{"acme"}})
		o.Book = budget.Book{
			Teams:  map[string]budget.Team{"research": teamWith(1000)},
			Prices: map[budget.Item]budget.Price{{Model: "hosted-only", Provider: "acme"}: {Input: 5e5 * budget.Unit, Output: 1e6 * budget.Unit}},
		}
		if err := s.Reload(o); err != nil {
			s.t.Fatal(err)
		}
		s.ask("paid", "5s")
		expectCost("600 tokens of input and 400 of output", 700, s.site)
	})
}

func TestSpentBudgetOpensOnlyAFreeProvider(t *testing.T) {
	withProvider(t, func(int64, string) hostedReply { return hostedReply{http.StatusOK, hostedChunk + hostedEnd} }, func(s *hostedSite) {
		o := s.opts
		o.Keys = ringWith(s.t, keyring.Key{ID: "paid", Limits: quota.Limits{Budget: budget.Unit}, Providers: []string{"acme"}})
		s.counts.Months.Spend(time.Now(), budget.Account{Name: "paid"}.MoneyID(), int64(budget.Unit))
		s.model = "chat"
		s.pods[0].Crash()
		<-time.After(5 * time.Second)
		own, hosted := budget.Item{Model: "chat"}, budget.Item{Model: "chat", Provider: "acme"}
		for _, c := range []struct {
			prices map[budget.Item]budget.Price
			calls  int64
		}{
			{map[budget.Item]budget.Price{own: {}}, 0},
			{map[budget.Item]budget.Price{own: {}, hosted: {Output: budget.Unit}}, 0},
			{map[budget.Item]budget.Price{own: {}, hosted: {}}, 1},
		} {
			o.Book.Prices = c.prices
			if err := s.Reload(o); err != nil {
				s.t.Fatal(err)
			}
			if got, body := s.ask("paid", "5s"); s.calls.Load() != c.calls {
				s.t.Errorf("at %v: got %s %s after %d calls", c.prices, got, body, s.calls.Load())
			}
		}
	})
}

// The source region has no profile for the model, so the tokens are counted by a region that has not seen the token.
func TestGrantsTeamPaysInAnotherRegion(t *testing.T) {
	t.Parallel()
	login, m := issuertest.New(t), newMembers(t)
	m.count = 1
	m.change(budget.PriceKind, "llama", unitPerToken)
	m.change(budget.TeamKind, "research", teamWith(50))
	start := func(region core.RegionID, model string) *site {
		o, pods := m.options(region, model)
		o.resumes(t)
		o.Keys = ringOf(t)
		o.Issuers = []issuer.Issuer{{Name: "corp", URL: login.URL, Audience: issuertest.Audience, Grants: []issuer.Grant{
			{Key: keyring.Key{Team: "research", Limits: quota.Limits{Budget: 3 * budget.Unit}}},
		}}}
		s := m.start(o, pods)
		rhumbtest.Eventually(t, testTimeout, func() bool { return len(s.access.Load().policy.Book.Teams) > 0 }, "the team is known")
		s.counts.Months.Spend(time.Now(), "other", 1000) // a ledger with counts ends its peer's wait for them
		return s
	}
	us, eu := start("us-east", "mistral"), start("eu-west", "llama")
	row := spillRowFrom("us-east", "llama", eu.target(8))
	row.Table = 1
	m.sends(us, row)
	stream := us.streamAs(login.Token(nil))
	_, _ = stream.Send(streamRequest("llama", "1", "hi", 4)), stream.CloseSend()
	_, _, err := readToEnd(stream)
	rhumbtest.Eventually(t, testTimeout, func() bool { return us.spent() == 4*budget.Unit }, fmt.Sprint("the team pays for a stream that ended with ", err))
	if code, text := us.generateAs(login.Token(nil), 1); !strings.Contains(text, "corp:alice has used its monthly budget of 3") {
		t.Errorf("got %d %s", code, text)
	}
}
