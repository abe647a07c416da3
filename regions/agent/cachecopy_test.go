package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// cacheSite is the clock and the pods that all processes share.
type cacheSite struct {
	tb        testing.TB
	now       time.Time
	pods      []core.Pod
	version   uint32
	processes uint64
}

func newCacheSite(tb testing.TB, pods uint16) *cacheSite {
	s := &cacheSite{tb: tb, now: time.Unix(1e9, 0), version: 1}
	for i := range pods {
		s.pods = append(s.pods, core.Pod{
			ID:     core.PodID(fmt.Sprint("pod-", i)),
			HTTP:   netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), 8000+i),
			Models: []core.PodModel{{Name: "llama", Slots: 8}},
		})
	}
	return s
}

func (s *cacheSite) pass(d time.Duration) { s.now = s.now.Add(d) }

type cacheProcess struct {
	*cacheSite
	copier *cacheCopier
	pool   *pool.Pool
}

// start lets ten seconds pass, and returns a process that has just found the pods.
func (s *cacheSite) start() *cacheProcess {
	s.pass(10 * time.Second)
	s.processes++
	options := pool.DefaultOptions()
	options.Prefixes = new(prefix.Index)
	options.Seed = s.processes
	p := pool.New(options)
	p.SetPods(s.now, s.pods)
	for _, pod := range s.pods {
		p.SetChecks(s.now, pod.ID, "llama", verdict.Checks{Finding: verdict.Passing})
		p.SetFacts(s.now, pod.ID, "llama", core.Facts{At: s.now, CacheTokens: 1e6, Fingerprint: core.Fingerprint{Version: s.version}})
	}
	copier := newCacheCopier(options.Prefixes, p, func() time.Time { return s.now })
	return &cacheProcess{cacheSite: s, copier: copier, pool: p}
}

// messages returns what the old process sends before the new one accepts connections.
func (p *cacheProcess) messages() [][]byte {
	return slices.AppendSeq([][]byte{p.copier.Changes()}, p.copier.Snapshot())
}

func (p *cacheProcess) receive(messages ...[]byte) {
	for _, m := range messages {
		if err := p.copier.Merge(m); err != nil {
			p.tb.Fatal(err)
		}
	}
}

func (p *cacheProcess) restart() *cacheProcess {
	next := p.start()
	next.receive(p.messages()...)
	return next
}

// nthTurn returns a conversation's nth request.
func nthTurn(conversation, n int) core.Query {
	text := strings.Repeat(fmt.Sprintf("%10d", conversation), 4000+500*n)
	var h prefix.Hasher
	_, _ = h.Write([]byte(text))
	return core.Query{Request: core.Request{Model: "llama", Streams: true, PromptBytes: len(text), Prefix: h.Blocks()}}
}

func (p *cacheProcess) serve(req core.Query) core.PodID {
	lease, refusal := p.pool.Claim(p.now, req)
	if refusal != pool.Claimed {
		p.tb.Fatalf("claim: %v", refusal)
	}
	lease.Done(p.now, core.Outcome{End: core.EndServed})
	return lease.Pod().ID
}

func (p *cacheProcess) seePodRestart() {
	p.pool.SetChecks(p.now, "pod-0", "llama", verdict.Checks{Finding: verdict.NotReady})
	p.pool.SetChecks(p.now, "pod-0", "llama", verdict.Checks{Finding: verdict.Passing})
}

func (p *cacheProcess) contextTokens() uint64 { return p.pool.Models(p.now, nil)[0].ContextTokens }

func TestConversationsKeepTheirPodsThroughTwoRestarts(t *testing.T) {
	for _, pods := range []uint16{4, 300} {
		old := newCacheSite(t, pods).start()
		var homes []core.PodID
		for conversation := range 12 {
			old.serve(nthTurn(conversation, 1))
			homes = append(homes, old.serve(nthTurn(conversation, 2)))
		}
		last := old.restart().restart()
		if got, want := last.contextTokens(), old.contextTokens(); got != want || want == 0 {
			t.Errorf("%d pods: the conversations have %d tokens, want %d", pods, got, want)
		}
		for conversation, home := range slices.Backward(homes) {
			if got := last.serve(nthTurn(conversation, 3)); got != home {
				t.Errorf("%d pods: conversation %d moved from %s to %s", pods, conversation, home, got)
			}
		}
	}
}

func TestOverlappingProcessesShareNewConversations(t *testing.T) {
	old := newCacheSite(t, 4).start()
	both := []*cacheProcess{old, old.restart()}
	for conversation := range 8 {
		first := both[conversation%2]
		second := both[1-conversation%2]
		req := nthTurn(conversation, 1)
		req.Pods = []core.PodID{"pod-2"}
		first.serve(req)
		second.receive(first.copier.Changes())
		if got := second.serve(nthTurn(conversation, 2)); got != "pod-2" {
			t.Errorf("conversation %d moved to %s", conversation, got)
		}
	}
}

func TestDelayedCacheCopyMakesNothingYounger(t *testing.T) {
	for name, send := range map[string]func(*cacheProcess) [][]byte{
		"snapshot": func(p *cacheProcess) [][]byte { return slices.Collect(p.copier.Snapshot()) },
		"changes":  func(p *cacheProcess) [][]byte { return [][]byte{p.copier.Changes()} },
	} {
		s := newCacheSite(t, 1)
		old := s.start()
		next := old.restart()
		old.serve(nthTurn(1, 1))
		old.serve(nthTurn(1, 2))
		s.pass(5 * time.Second)
		messages := send(old)
		s.pass(55 * time.Second)
		next.receive(messages...)
		if age := next.pool.CachedPrefix(s.now, nthTurn(1, 3)).Longest.Whole.Age; age != time.Minute {
			t.Errorf("%s: the prompt is %v old, want a minute", name, age)
		}
		if tokens := next.contextTokens(); tokens != 0 {
			t.Errorf("%s: an inactive conversation takes %d tokens", name, tokens)
		}
	}
}

func TestLostCacheGetsNoCredit(t *testing.T) {
	nothing := func(*cacheProcess) {}
	for name, c := range map[string]struct {
		inOld, inNew func(*cacheProcess)
		isCached     bool
	}{
		"no change":                     {nothing, nothing, true},
		"the old process saw a restart": {(*cacheProcess).seePodRestart, nothing, false},
		"the new process saw a restart": {nothing, (*cacheProcess).seePodRestart, false},
		"another version":               {func(p *cacheProcess) { p.version++ }, nothing, false},
		"another address":               {func(p *cacheProcess) { p.pods[0].HTTP = netip.MustParseAddrPort("192.0.2.2:80") }, nothing, false},
	} {
		s := newCacheSite(t, 1)
		old := s.start()
		old.serve(nthTurn(1, 1))
		s.pass(time.Minute)
		c.inOld(old)
		next := s.start()
		c.inNew(next)
		next.receive(old.messages()...)
		if got := next.pool.CachedPrefix(s.now, nthTurn(1, 2)).Cached; got > 0 != c.isCached {
			t.Errorf("%s: %d bytes count as cached", name, got)
		}
	}
}

func TestMissingOrDamagedCacheMessages(t *testing.T) {
	p := newCacheSite(t, 2).start()
	p.receive(nil, []byte(`{"field_of_a_later_release": 1}`))
	for _, damaged := range []string{`{"pods": [`, `7`, `{"entries": "!"}`, `{"entries": "AAAA"}`, `{"contexts": "AAAA"}`} {
		if p.copier.Merge([]byte(damaged)) == nil {
			t.Errorf("%s was accepted", damaged)
		}
	}
	p.serve(nthTurn(1, 1))
}

func FuzzCacheCopy(f *testing.F) {
	old := newCacheSite(f, 2).start()
	old.serve(nthTurn(1, 1))
	for _, m := range old.messages()[:4] {
		f.Add(m)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		p := newCacheSite(t, 2).start()
		_ = p.copier.Merge(data)
		p.serve(nthTurn(2, 1))
		if p.pool.CachedPrefix(p.now, nthTurn(2, 2)).Cached == 0 {
			t.Error("the message keeps new prompts from counting as cached")
		}
	})
}
