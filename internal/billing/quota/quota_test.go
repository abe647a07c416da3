package quota_test

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

var noon = time.Date(2026, 4, 1, 12, 0, 0, 0, time.UTC)

// fleet connects ledgers through the wire format, without delay.
type fleet struct {
	tb      testing.TB
	now     time.Time
	members []*member
	boots   uint64
	lose    func(from, to *member) bool
	bytes   int // payload bytes delivered
}

type member struct {
	*quota.Ledger
	name string
	skew time.Duration // added to the member's clock
	dead bool
}

func newFleet(tb testing.TB) *fleet {
	return &fleet{tb: tb, now: noon, lose: func(_, _ *member) bool { return false }}
}

func (f *fleet) start(name string) *member {
	f.boots++
	m := &member{Ledger: quota.New(name, f.boots, f.now), name: name}
	f.members = append(f.members, m)
	return m
}

func (f *fleet) run(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); {
		f.now = f.now.Add(quota.Tick)
		for _, from := range f.members {
			if now := f.now.Add(from.skew); !from.dead && from.Due(now) {
				for _, m := range from.Report(now) {
					for _, to := range f.members {
						f.send(from, to, &m)
					}
				}
			}
		}
	}
}

func (f *fleet) send(from, to *member, m *quota.Message) {
	if from == to || to.dead || f.lose(from, to) {
		return
	}
	payload, err := wire.EncodeUsage(m)
	if err == nil {
		m, err = wire.DecodeUsage(payload)
	}
	if err == nil {
		m, err = to.Receive(f.now.Add(to.skew), from.name, m)
	}
	if err != nil {
		f.tb.Fatal(err)
	}
	if f.bytes += len(payload); m != nil {
		f.send(to, from, m)
	}
}

// request makes a request that ends at once, having used the given tokens.
func (f *fleet) request(m *member, id string, limits quota.Limits, tokens int64) quota.Decision {
	now := f.now.Add(m.skew)
	g, d := m.Admit(now, id, limits, quota.Size{Choices: 1})
	if g != nil {
		g.Use(now, tokens)
		g.End(now)
	}
	return d
}

// usedToday returns the tokens that a member counts for a key today.
func (f *fleet) usedToday(m *member, id string) int64 {
	d := f.request(m, id, quota.Limits{TokensPerDay: quota.MaxCount}, 0)
	return quota.MaxCount - d.Tokens.Remaining
}

var daily = quota.Limits{TokensPerDay: 1_000_000}

// TestRetryAfterIsExact checks, at random points of a random load on two agents with different clocks,
// that a refused key is still refused a second before its Retry-After and is admitted at it.
func TestRetryAfterIsExact(t *testing.T) {
	for _, limits := range []quota.Limits{{RequestsPerMinute: 20}, {TokensPerMinute: 5000}, {RequestsPerMinute: 12, TokensPerMinute: 3000}} {
		f, random := newFleet(t), rand.New(rand.NewPCG(1, 2))
		agents := []*member{f.start("a"), f.start("b")}
		agents[1].skew = 10 * time.Minute
		for refusals := 0; refusals < 30; {
			f.run(time.Duration(5+random.IntN(20)) * quota.Tick)
			m := agents[random.IntN(2)]
			d := f.request(m, "k", limits, 1+random.Int64N(500))
			if d.Exceeded == "" {
				continue
			}
			refusals++
			f.run(d.RetryAfter - time.Second)
			if early := f.request(m, "k", limits, 1); early.Exceeded == "" || d.RetryAfter > time.Minute {
				t.Fatalf("%+v: Retry-After of %v is too long", limits, d.RetryAfter)
			}
			f.run(time.Second)
			if again := f.request(m, "k", limits, 1); again.Exceeded != "" {
				t.Fatalf("%+v: refused again after the Retry-After of %v: %+v", limits, d.RetryAfter, again)
			}
		}
	}
}

func TestAllowances(t *testing.T) {
	f := newFleet(t)
	a, limits := f.start("a"), quota.Limits{RequestsPerMinute: 2, TokensPerMinute: 1000, TokensPerDay: 1500}
	for i, step := range []struct {
		after  time.Duration
		tokens int64
		want   string
	}{
		{0, 100, "{ 0s {2 1 1m0s} {1000 1000 1m0s}}"},
		{10 * time.Second, 100, "{ 0s {2 0 1m0s} {1000 900 1m0s}}"},
		{10 * time.Second, 100, "{limit-requests 40s {2 0 50s} {1000 800 50s}}"},
		{40 * time.Second, 1300, "{ 0s {2 0 1m0s} {1000 900 1m0s}}"},
		{time.Minute, 1, "{limit-daily-tokens 11h58m0s {2 2 0s} {1500 0 11h58m0s}}"},
	} {
		f.now = f.now.Add(step.after)
		d := f.request(a, "k", limits, step.tokens)
		if got := fmt.Sprintf("{%s %v %v %v}", d.Exceeded, d.RetryAfter, d.Requests, d.Tokens); got != step.want {
			t.Errorf("request %d: %s, want %s", i, got, step.want)
		}
	}
	f.now = noon.Add(12 * time.Hour)
	if d := f.request(a, "k", limits, 7); d.Exceeded != "" || f.usedToday(a, "k") != 7 {
		t.Errorf("after midnight: %+v, %d tokens used", d, f.usedToday(a, "k"))
	}
}

func TestRequestsInProgressReserveTokens(t *testing.T) {
	f := newFleet(t)
	a, b, limits := f.start("a"), f.start("b"), quota.Limits{TokensPerMinute: 1000}
	g, _ := a.Admit(f.now, "k", limits, quota.Size{Input: 1000, Choices: 1})
	f.run(time.Second)
	if d := f.request(b, "k", limits, 1); d.Exceeded != quota.Tokens || d.RetryAfter != time.Second {
		t.Errorf("beside a large prompt in progress: %+v", d)
	}
	g.End(f.now) // it failed, and used no tokens
	f.run(time.Second)
	if d := f.request(b, "k", limits, 1); d.Exceeded != "" {
		t.Errorf("after it failed: %+v", d)
	}
}

func TestLongStreamCountsAsItGoes(t *testing.T) {
	f := newFleet(t)
	a, limits := f.start("a"), quota.Limits{TokensPerMinute: 1000, TokensPerDay: 1e6}
	g, _ := a.Admit(f.now, "k", limits, quota.Size{Choices: 1})
	g.Use(f.now, 10)
	f.run(5 * time.Minute)
	g.Use(f.now, 1000)
	if d := f.request(a, "k", limits, 1); d.RetryAfter != time.Minute || f.usedToday(a, "k") != 1010 {
		t.Errorf("%+v, %d tokens used today", d, f.usedToday(a, "k"))
	}
}

func TestStreams(t *testing.T) {
	f := newFleet(t)
	a, b, limits := f.start("a"), f.start("b"), quota.Limits{ConcurrentStreams: 1}
	expect := func(when string, want quota.Reason) {
		t.Helper()
		if d := f.request(b, "k", limits, 0); d.Exceeded != want {
			t.Fatalf("%s: exceeded %q, want %q", when, d.Exceeded, want)
		}
		f.run(time.Second)
	}
	g, _ := a.Admit(f.now, "k", limits, quota.Size{Choices: 1})
	f.run(quota.Tick)
	expect("one tick after a stream began", quota.Streams)
	f.run(5 * time.Minute)
	expect("five minutes into it", quota.Streams)

	f.lose = func(_, _ *member) bool { return true }
	g.End(f.now)
	g.End(f.now)
	f.run(time.Second)
	f.lose = func(_, _ *member) bool { return false }
	f.run(time.Second)
	expect("after the report of its end was lost", "")

	g, _ = a.Admit(f.now, "k", limits, quota.Size{Choices: 1})
	f.run(time.Second)
	f.lose = func(_, _ *member) bool { return true }
	g.End(f.now)
	f.run(3 * time.Minute)
	f.request(a, "other", daily, 1)
	f.lose = func(_, _ *member) bool { return false }
	f.run(time.Second)
	expect("after it ended early in a long partition", "")

	a.Admit(f.now, "k", limits, quota.Size{Choices: 1})
	f.run(time.Second)
	a.dead = true
	expect("just after its agent died", quota.Streams)
	f.run(5 * time.Second)
	expect("six seconds later", "")
}

// TestDailyCountsSurviveRestarts replaces every member, first one at a time and then all at once.
func TestDailyCountsSurviveRestarts(t *testing.T) {
	const keys = 4000 // more than fit in one page
	f := newFleet(t)
	a, b := f.start("a"), f.start("b")
	for i := range keys {
		f.request(a, fmt.Sprint(i), daily, 100)
		f.request(b, fmt.Sprint(i), daily, 20)
	}
	expect := func(when string, m *member, want int64) {
		t.Helper()
		for i := 0; i < keys; i += 7 {
			if got := f.usedToday(m, fmt.Sprint(i)); got != want {
				t.Fatalf("%s: key %d has used %d tokens, want %d", when, i, got, want)
			}
		}
	}
	f.run(time.Second)
	a.dead = true
	c := f.start("c")
	f.run(time.Second)
	expect("under a new name", c, 120)
	b.dead = true
	b = f.start("b")
	for i := range keys {
		f.request(b, fmt.Sprint(i), daily, 3)
	}
	f.run(2 * time.Second)
	expect("under the same name", b, 123)

	saved := [][]quota.Entry{b.Daily(f.now), c.Daily(f.now)}
	b.dead, c.dead = true, true
	agent := f.start("d")
	f.run(time.Minute)
	for i, entries := range saved {
		f.start(fmt.Sprint("director", i)).Restore(f.now, entries)
	}
	f.run(time.Second)
	expect("after all restarted", agent, 123)

	f.now = noon.Add(12 * time.Hour)
	f.run(2 * time.Minute)
	if n := agent.Stats().Counters; n != 0 || len(agent.Report(f.now)) != 0 {
		t.Errorf("the next day, %d counters are left", n)
	}
}

// TestCountsConvergeDespiteLoss loses a third of all messages, and kills an agent whose last counts have
// reached only one peer.
func TestCountsConvergeDespiteLoss(t *testing.T) {
	f, random := newFleet(t), rand.New(rand.NewPCG(3, 4))
	agents := []*member{f.start("a"), f.start("b"), f.start("c"), f.start("d")}
	f.lose = func(_, _ *member) bool { return random.IntN(3) == 0 }
	var want [300]int64
	for range 3000 {
		key, tokens := random.IntN(len(want)), 1+random.Int64N(100)
		f.request(agents[random.IntN(4)], fmt.Sprint(key), daily, tokens)
		if want[key] += tokens; random.IntN(10) == 0 {
			f.run(quota.Tick)
		}
	}
	f.lose = func(from, to *member) bool { return from == agents[0] && to != agents[1] }
	f.request(agents[0], "0", daily, 5)
	want[0] += 5
	f.run(5 * time.Second)
	agents[0].dead = true
	f.run(time.Minute)
	for _, m := range agents[1:] {
		for key := range want {
			if got := f.usedToday(m, fmt.Sprint(key)); got != want[key] {
				t.Fatalf("%s counts %d tokens for key %d, want %d", m.name, got, key, want[key])
			}
		}
	}
}

func TestReplays(t *testing.T) {
	f := newFleet(t)
	a, b, limits := f.start("a"), f.start("b"), quota.Limits{RequestsPerMinute: 2, ConcurrentStreams: 1}
	a.Report(f.now)
	g, _ := a.Admit(f.now, "k", limits, quota.Size{Choices: 1})
	old := a.Report(f.now)[0]
	g.End(f.now)
	f.run(time.Second)
	f.send(a, b, &old)
	if d := f.request(b, "k", limits, 0); d.Exceeded != "" {
		t.Errorf("a replayed report counted: %+v", d)
	}
	if _, err := b.Receive(f.now.Add(3*time.Hour), "a", &old); err == nil {
		t.Error("a report from hours ago was accepted")
	}
	ask := &quota.Message{Sent: f.now.Unix(), Ask: &quota.Ask{ID: 1}}
	for i, want := range []bool{true, false} {
		if page, err := a.Receive(f.now, "c", ask); err != nil || (page != nil) != want {
			t.Errorf("copy %d of an Ask: page %v, error %v", i, page, err)
		}
	}
}

func TestConcurrentAdmissionIsExact(t *testing.T) {
	l := quota.New("a", 1, noon)
	var wg sync.WaitGroup
	admitted := make(chan struct{}, 800)
	for range 8 {
		wg.Go(func() {
			for range 100 {
				if g, _ := l.Admit(noon, "k", quota.Limits{RequestsPerMinute: 500, TokensPerDay: 1e9}, quota.Size{Input: 2, Choices: 1}); g != nil {
					admitted <- struct{}{}
					g.Use(noon, 2)
					g.End(noon)
				}
				l.Report(noon)
			}
		})
	}
	wg.Wait()
	if day := l.Daily(noon); len(admitted) != 500 || day[0].DayTokens != 1000 {
		t.Errorf("admitted %d requests with %+v, want 500 with 1000 tokens", len(admitted), day)
	}
}

// FuzzReceive checks that no valid message makes a ledger panic or send an invalid one.
func FuzzReceive(f *testing.F) {
	limits := quota.Limits{RequestsPerMinute: 1, TokensPerMinute: 1, TokensPerDay: 1}
	source := quota.New("a", 1, noon)
	source.Report(noon)
	g, _ := source.Admit(noon, "k", limits, quota.Size{Choices: 1})
	g.Use(noon, 5)
	for _, m := range append(source.Report(noon), quota.Message{Sent: noon.Unix(), Ask: &quota.Ask{ID: 1, Known: map[uint64]int64{1: 2}}}) {
		seed, err := wire.EncodeUsage(&m)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, payload []byte) {
		m, err := wire.DecodeUsage(payload)
		if err != nil {
			return
		}
		l := quota.New("b", 1, noon)
		if reply, _ := l.Receive(noon, "a", m); reply != nil {
			if _, err := wire.EncodeUsage(reply); err != nil {
				t.Error(err)
			}
		}
		if _, d := l.Admit(noon.Add(time.Second), "k", limits, quota.Size{Choices: 1}); d.Exceeded != "" && d.RetryAfter < time.Second {
			t.Errorf("refused without a delay: %+v", d)
		}
	})
}
