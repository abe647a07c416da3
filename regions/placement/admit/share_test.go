package admit_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

// sharedModel is one gateway's queue, whose requests are counted. A party is [TEAM:]KEY[/USER], and an upper-case key has
// high priority.
type sharedModel struct {
	*admit.Queues
	now             time.Time
	free            int
	served, refused []string
	owed            bool // as of the latest try
}

func newSharedModel(bound int, running string) *sharedModel {
	o := admit.DefaultOptions()
	o.Bound = bound
	o.MaxWait = 1000 * time.Hour
	m := &sharedModel{Queues: admit.NewQueues(o), now: noon}
	for party := range strings.FieldsSeq(running) {
		m.Count(m.now, &requestOf(party).Request, 1)
	}
	return m
}

func requestOf(party string) *admit.Entry {
	key, user, _ := strings.Cut(party, "/")
	team, key, hasTeam := strings.Cut(key, ":")
	if !hasTeam {
		team, key = "", team
	}
	req := &admit.Entry{Request: core.Request{Model: llama, Team: team, Key: strings.ToLower(key), User: user}}
	if req.Key != key {
		req.Class = core.ClassHigh
	}
	return req
}

func (m *sharedModel) ask(parties string) {
	for party := range strings.FieldsSeq(parties) {
		try := func(_ time.Time, line admit.QueueState) admit.TryResult {
			m.owed = line.Owed
			if m.free == 0 {
				return admit.Wait
			}
			m.free--
			m.served = append(m.served, party)
			return admit.Done
		}
		end := func(_ time.Time, err error) {
			if err != nil {
				m.refused = append(m.refused, party)
			}
		}
		m.Count(m.now, &requestOf(party).Request, 1)
		_, err := m.Offer(m.now, *requestOf(party), m.now, try, end)
		end(m.now, err)
	}
}

// open frees places, and returns the parties that take them.
func (m *sharedModel) open(places int) string {
	m.served = nil
	m.free = places
	m.Free(m.now, llama)
	return strings.Join(m.served, " ")
}

func TestFreePlaceGoesToWhoHoldsLeast(t *testing.T) {
	for name, c := range map[string]struct{ running, waiting, want string }{
		"keys":                {"a a a", "a a b b b b", "b b b a b a"},
		"priority":            {"A A A", "b A", "A b"},
		"users":               {"a/x a/x", "a/x a/x a/y a/z", "a/y a/z a/x a/x"},
		"invented users":      {"a/1 a/2", "a/3 a/4 b b b", "b b a/3 b a/4"},
		"teams":               {"t:a t:b t:c", "t:d t:e u:f u:f u:f", "u:f u:f u:f t:d t:e"},
		"keys of a team":      {"t:a t:a", "t:a t:b t:b", "t:b t:b t:a"},
		"a key is no team":    {"t:a t:a", "t:b t t", "t t t:b"},
		"no place stays idle": {"a a a a", "a a", "a a"},
	} {
		m := newSharedModel(9, c.running)
		m.ask(c.waiting)
		if got := m.open(9); got != c.want {
			t.Errorf("%s: served %q, want %q", name, got, c.want)
		}
	}
}

func TestFullQueueEvictsTheFloodingUser(t *testing.T) {
	m := newSharedModel(4, "")
	m.ask("a/x a/x a/x b a/y a/z a/new")
	if got := strings.Join(m.refused, " "); got != "a/x a/x a/new" {
		t.Errorf("refused %q", got)
	}
}

func TestFullQueueEvictsTheFloodingTeam(t *testing.T) {
	m := newSharedModel(4, "")
	m.ask("t:a t:b t:c t:d e e")
	if got := strings.Join(m.refused, " "); got != "t:d t:c" {
		t.Errorf("refused %q", got)
	}
}

func TestSharingByKeyIgnoresTeams(t *testing.T) {
	o := admit.DefaultOptions()
	o.ShareByKey = true
	m := &sharedModel{Queues: admit.NewQueues(o), now: noon}
	m.ask("t:a t:b t:c d d")
	if got := m.open(5); got != "t:a t:b t:c d d" {
		t.Errorf("served %q", got)
	}
}

func TestIdleKeySavesNoCredit(t *testing.T) {
	m := newSharedModel(99, "a a a a b")
	m.Count(m.now, &requestOf("b").Request, -1)
	m.ask("a a a")
	m.now = m.now.Add(time.Hour)
	m.Count(m.now, &requestOf("a").Request, -4)
	m.ask("b b b")
	if got := m.open(4); got != "a b a b" {
		t.Errorf("served %q", got)
	}
}

func TestOnePlaceIsSharedByTime(t *testing.T) {
	takes := map[string]time.Duration{"long": 20 * time.Second, "short": 200 * time.Millisecond}
	held := map[string]time.Duration{}
	m := newSharedModel(9, "")
	m.ask("long long short short")
	for m.now.Sub(noon) < 20*time.Minute {
		key := m.open(1)
		m.ask(key)
		m.now = m.now.Add(takes[key])
		held[key] += takes[key]
		m.Count(m.now, &requestOf(key).Request, -1)
	}
	if (held["long"] - held["short"]).Abs() > time.Minute {
		t.Errorf("the keys held the place for %v", held)
	}
}

func TestWaitInsideAPodIsNoWork(t *testing.T) {
	const took = 10 * time.Second
	for name, c := range map[string]struct {
		out    core.Outcome
		tokens int64
		want   string
	}{
		"waited":       {core.Outcome{Took: took}, 10, "b"},
		"as a stream":  {core.Outcome{Took: took, TTFT: took * 99 / 100, Parts: true}, 10, "b"},
		"read slowly":  {core.Outcome{Took: took, TTFT: took / 100, Parts: true}, 10, "a"},
		"long prompt":  {core.Outcome{Took: took, PromptTokens: 100_000}, 10, "a"},
		"no tokens":    {core.Outcome{Took: took}, 0, "a"},
		"absurd count": {core.Outcome{Took: took}, 1 << 62, "a"},
	} {
		m := newSharedModel(9, "a a b b b b")
		m.ask("a b")
		m.Served(m.now, &requestOf("a").Request, &core.Outcome{Took: took}, 1000)
		m.Served(m.now, &requestOf("b").Request, &c.out, c.tokens)
		if got := m.open(1); got != c.want {
			t.Errorf("%s: served %q, want %q", name, got, c.want)
		}
	}
}

func TestPlacesAtAnotherGateway(t *testing.T) {
	for name, c := range map[string]struct {
		there, here, waiting string
		silence              time.Duration
		owed                 bool
		next                 string
	}{
		"a flood there":        {there: "a a a a", waiting: "a b", owed: true, next: "b"},
		"a flood at both":      {there: "a a a a", here: "a a a", waiting: "a b", next: "b"},
		"shares are even":      {there: "a a a a", here: "b b b", waiting: "b", next: "b"},
		"the same key":         {there: "a a a a", waiting: "a", next: "a"},
		"another user of it":   {there: "a/x a/x", waiting: "a/y", owed: true, next: "a/y"},
		"a team of many keys":  {there: "t:a t:b t:c t:d", waiting: "t:e b", owed: true, next: "b"},
		"a flood in its team":  {there: "t:a t:a t:a", waiting: "t:a t:b", owed: true, next: "t:b"},
		"its key in a team":    {there: "t:a t:a t:a", waiting: "t:a", next: "t:a"},
		"teams are even":       {there: "t:a t:b t:c", here: "u:d u:d u:d", waiting: "u:d", next: "u:d"},
		"a higher priority":    {there: "A A A A", waiting: "b", next: "b"},
		"a lower priority":     {there: "a", here: "B B", waiting: "B", owed: true, next: "B"},
		"the peer has stalled": {there: "a a a a", waiting: "a b", silence: 4 * time.Second, next: "a"},
	} {
		peer := newSharedModel(9, c.there)
		peer.ask("a")
		m := newSharedModel(9, c.here)
		m.SetPeer(m.now, "peer", peer.Holdings())
		m.now = m.now.Add(c.silence)
		m.ask(c.waiting)
		m.open(0)
		owed := m.owed
		if next := m.open(1); owed != c.owed || next != c.next {
			t.Errorf("%s: owed is %t, and %q is next", name, owed, next)
		}
	}
}

func TestInventedNamesAreForgotten(t *testing.T) {
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	m := newSharedModel(9, "a")
	m.ask("a")
	before := heap()
	for i := range 50_000 {
		name := fmt.Sprint(i)
		for _, req := range []*admit.Entry{requestOf("a/" + name), requestOf(name), {Request: core.Request{Model: core.ModelName(name)}}} {
			m.Count(m.now, &req.Request, 1)
			m.Count(m.now, &req.Request, -1)
		}
	}
	if grown := heap() - before; grown > 4<<20 || m.open(1) != "a" {
		t.Errorf("the heap grew by %d bytes, and %v were served", grown, m.served)
	}
}
