package gateway_test

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	gossipwire "github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/quota/quotafile"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// TestBudgetsOverTwoMonths runs real gateways, ledgers, count files and message encoding through February and March.
// Each day has some seconds of traffic and one disturbance. The team's budget rises daily, so that most disturbances meet
// a budget that is about to run out.
func TestBudgetsOverTwoMonths(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for seed := range slowtest.Seeds(2) {
		dir := t.TempDir()
		virtualtime.Test(t, func(t *testing.T) {
			t.Log("seed", seed)
			<-time.After(31 * 24 * time.Hour)
			f := newMonthsFleet(t, seed, filepath.Join(dir, "limits"))
			for day := range 60 {
				f.runDay(day)
				<-time.After(time.Until(time.Now().Truncate(24 * time.Hour).Add(24 * time.Hour)))
			}
			if f.served < 500 || f.refused < 500 {
				t.Errorf("%d requests were served and %d refused, want many of each", f.served, f.refused)
			}
		})
	}
}

const (
	// heardWithin is the documented time in which an agent's counts reach the others, on a network without delay.
	heardWithin = 500*time.Millisecond + quota.Tick
	// ownTokens is the monthly limit of the first key.
	ownTokens = 3000
)

// member is one run of an agent or of the director.
type member struct {
	name    string
	counts  *quotafile.Store
	gateway *gateway.Gateway
	open    int // requests
	killed  bool
}

// sale is an admitted request, with its cost by a calculation of the test's own.
type sale struct {
	at          *member
	key         int
	began, ends time.Time
	tokens      int64
	cost        usage.Money
	mayBeLost   bool // by a kill or a restore, as documented
}

// monthsFleet is the state of the test. Requests hold mu when they use it; the test's goroutine releases mu only
// while it sleeps.
type monthsFleet struct {
	t      *testing.T
	random *rand.Rand
	file   string
	policy gateway.Policy
	tokens []string
	record func(*usage.Record) // may be nil

	mu       sync.Mutex
	director *member
	agents   []*member // that get requests
	running  []*member
	cutOff   *member // or nil
	cutSince time.Time
	backup   []byte
	backedUp time.Time

	budget, perToken usage.Money
	sales            []*sale // of this month
	served, refused  int
}

func newMonthsFleet(t *testing.T, seed uint64, file string) *monthsFleet {
	f := &monthsFleet{t: t, random: rand.New(rand.NewPCG(seed, 0)), file: file, perToken: 20_007}
	keys := make([]keyring.Key, 5)
	for i := range keys {
		keys[i] = keyring.Key{ID: fmt.Sprint("key", i), Team: "research"}
	}
	keys[0].Limits.TokensPerMonth = ownTokens
	f.policy.Keys, f.tokens = ring(t, keys...)
	f.agents = make([]*member, 4)
	f.startAll()
	return f
}

func (f *monthsFleet) start(file string) *member {
	m := &member{name: fmt.Sprint(f.random.Uint64())}
	m.counts = quotafile.New(quotafile.Options{Name: m.name, Path: file, Now: time.Now, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry()})
	m.gateway = gateway.New(gateway.Options{Forward: newJobPods(), Policy: f.policy, Months: m.counts.Months, LedgerWait: 5 * time.Second, Record: f.record})
	f.running = append(f.running, m)
	return m
}

// startAll replaces every member. Only the director has a disk.
func (f *monthsFleet) startAll() {
	f.running = nil
	f.director = f.start(f.file)
	for i := range f.agents {
		f.agents[i] = f.start("")
	}
}

func (f *monthsFleet) must(err error) {
	if err != nil {
		f.t.Fatal(err)
	}
}

// save has the director write its file, and returns that.
func (f *monthsFleet) save() []byte {
	stopped, stop := context.WithCancel(f.t.Context())
	stop()
	f.must(f.director.counts.Run(stopped))
	data, err := os.ReadFile(f.file)
	f.must(err)
	return data
}

func (f *monthsFleet) runDay(day int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Now().UTC().Day() == 1 {
		f.sales, f.budget = nil, 0
	}
	f.maintain(day)
	spent, _ := f.sum(-1, func(s *sale) bool { return !s.mayBeLost })
	f.budget = spent + f.perToken*usage.Money(200+f.random.IntN(4000))
	f.policy.Book = budget.Book{
		Teams:  map[string]budget.Team{"research": {Limits: quota.Limits{Budget: f.budget}}},
		Prices: map[budget.Item]budget.Price{{Model: "llama"}: {Input: 1e6 * f.perToken, Cached: 1e6, Output: 3e6 * f.perToken}},
	}
	for _, m := range f.agents {
		m.gateway.SetPolicy(f.policy)
	}
	disturbAt := f.random.IntN(40)
	for step := range 80 {
		if step == disturbAt {
			f.disturb(day)
		}
		if f.random.IntN(4) == 0 {
			for range 1 + f.random.IntN(3) {
				f.send()
			}
		}
		f.tick()
	}
	for slices.ContainsFunc(f.running, func(m *member) bool { return m.open > 0 }) {
		f.tick()
	}
	f.cutOff = nil
	for range 60 {
		f.tick()
	}
	f.checkCounts()
}

// maintain does what operators do between two days.
func (f *monthsFleet) maintain(day int) {
	switch day {
	case 10, 50:
		f.save()
		f.startAll()
	case 15:
		f.perToken = 61_013
	case 38:
		f.backup, f.backedUp = f.save(), time.Now()
	case 40:
		f.must(os.WriteFile(f.file, f.backup, 0o600))
		f.startAll()
		for _, s := range f.sales {
			s.mayBeLost = s.mayBeLost || s.ends.After(f.backedUp)
		}
	}
}

// disturb changes the fleet while requests run. An agent that leaves f.agents drains.
func (f *monthsFleet) disturb(day int) {
	i := f.random.IntN(len(f.agents))
	switch {
	case day == 21: // a region retires
		f.agents = slices.Delete(f.agents, i, i+1)
	case day%10 == 0: // the whole fleet may just have started
	case day%3 == 0:
		for i := range f.agents {
			f.agents[i] = f.start("")
		}
	case day%3 == 1:
		f.agents[i].killed = true
		for _, s := range f.sales {
			isUnreported := s.at.killed && time.Since(s.ends) <= heardWithin
			s.mayBeLost = s.mayBeLost || isUnreported
		}
		f.agents[i] = f.start("")
	default:
		f.cutOff, f.cutSince = f.agents[i], time.Now()
	}
}

// tick lets time pass, and exchanges the counts as package gossip does.
func (f *monthsFleet) tick() {
	f.mu.Unlock()
	<-time.After(quota.Tick)
	synctest.Wait()
	f.mu.Lock()
	hasDrained := func(m *member) bool { return m != f.director && m.open == 0 && !slices.Contains(f.agents, m) }
	for _, from := range f.running {
		if !from.counts.Months.Due(time.Now()) && !hasDrained(from) {
			continue
		}
		for _, report := range from.counts.Months.Report(time.Now()) {
			for _, to := range f.running {
				f.deliver(from, to, &report)
			}
		}
	}
	f.running = slices.DeleteFunc(f.running, hasDrained)
}

func (f *monthsFleet) deliver(from, to *member, m *quota.Message) {
	if m == nil || from == to || from.killed || to.killed || from == f.cutOff || to == f.cutOff {
		return
	}
	payload, err := gossipwire.EncodeUsage(m)
	f.must(err)
	decoded, err := gossipwire.DecodeUsage(payload)
	f.must(err)
	reply, err := to.counts.Months.Receive(time.Now(), from.name, decoded)
	f.must(err)
	f.deliver(to, from, reply)
}

// sum returns the team's cost and one key's tokens in the selected sales.
func (f *monthsFleet) sum(key int, selected func(*sale) bool) (cost usage.Money, tokens int64) {
	for _, s := range f.sales {
		if selected(s) {
			cost += s.cost
		}
		if selected(s) && s.key == key {
			tokens += s.tokens
		}
	}
	return cost, tokens
}

func (f *monthsFleet) send() {
	used := usage.Tokens{Input: 5 + f.random.Int64N(20), Cached: f.random.Int64N(5), Output: 1 + f.random.Int64N(60)}
	s := &sale{
		at: f.agents[f.random.IntN(len(f.agents))], key: f.random.IntN(len(f.tokens)), tokens: used.Total(),
		cost: usage.Money(used.Input-used.Cached+3*used.Output)*f.perToken + usage.Money(used.Cached),
	}
	j := job{tokens: used, maxTokens: []int64{0, 100, used.Output, used.Output}[f.random.IntN(4)], takes: time.Duration(1+f.random.IntN(2000)) * time.Millisecond}
	j.began = func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		s.began, s.ends = time.Now(), time.Now().Add(j.takes)
		f.checkAdmitted(s)
	}
	s.at.open++
	go func() {
		w := j.send(s.at.gateway, f.tokens[s.key])
		f.mu.Lock()
		defer f.mu.Unlock()
		s.at.open--
		if w.Code != http.StatusOK && !s.at.killed {
			f.checkRefused(s, w.Body.String())
		}
	}()
}

// checkAdmitted checks the documented bound: the requests that the agent must have heard of leave some of the budget.
func (f *monthsFleet) checkAdmitted(s *sale) {
	if s.at.killed {
		return
	}
	cost, tokens := f.sum(s.key, func(earlier *sale) bool {
		switch {
		case earlier.at == s.at: // the order within an instant is unknown
			return earlier.began.Before(s.began)
		case earlier.mayBeLost:
			return false
		case f.cutOff == s.at, f.cutOff == earlier.at:
			return f.cutSince.Sub(earlier.ends) > heardWithin
		default:
			return s.began.Sub(earlier.began) > heardWithin
		}
	})
	if overOwn := s.key == 0 && tokens >= ownTokens; overOwn || cost >= f.budget+f.rounding() {
		f.t.Errorf("%v: key%d was admitted after %d tokens, and %v of %v", time.Now(), s.key, tokens, cost, f.budget)
	}
	f.sales = append(f.sales, s)
	f.served++
}

// rounding returns the most that the ledgers may lack: under a millionth for each agent that has served this month.
func (f *monthsFleet) rounding() usage.Money {
	agents := map[*member]bool{}
	for _, s := range f.sales {
		agents[s.at] = true
	}
	return usage.Money(len(agents)) * budget.Unit / 1e6
}

func (f *monthsFleet) checkRefused(s *sale, body string) {
	cost, tokens := f.sum(s.key, func(earlier *sale) bool { return !earlier.ends.After(time.Now()) })
	if overOwn := s.key == 0 && tokens >= ownTokens; !overOwn && cost < f.budget {
		f.t.Errorf("%v: key%d was refused after %d tokens, and %v of %v: %s", time.Now(), s.key, tokens, cost, f.budget, body)
	}
	f.refused++
}

// checkCounts compares what each agent reports with the month's sales.
func (f *monthsFleet) checkCounts() {
	least, _ := f.sum(-1, func(s *sale) bool { return !s.mayBeLost })
	most, _ := f.sum(-1, func(*sale) bool { return true })
	for _, m := range f.agents {
		if got := usage.Money(m.gateway.TeamLimits(usage.Filter{Limit: 1})[0].Limits[0].Used); got < least-f.rounding() || got > most {
			f.t.Errorf("%v: an agent counts %v, want %v to %v", time.Now(), got, least, most)
		}
	}
}
