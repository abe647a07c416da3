package director

import (
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// edge is a change from one state to another.
type edge struct{ from, to State }

// drawn reads the edges in README.md, expanding the composite state.
func drawn(t *testing.T) map[edge]bool {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	alive := []State{Ready, Degraded, Leaving}
	states := map[string][]State{"alive": alive}
	for _, s := range append(alive, Unknown, Draining, Lost) {
		states[s.String()] = []State{s}
	}
	out := map[edge]bool{}
	for _, m := range regexp.MustCompile(`(?m)^ +(\w+) --> (\w+):`).FindAllStringSubmatch(string(page), -1) {
		if states[m[1]] == nil || states[m[2]] == nil {
			t.Fatalf("README.md: %q is no edge between states", strings.TrimSpace(m[0]))
		}
		for _, a := range states[m[1]] {
			for _, b := range states[m[2]] {
				out[edge{a, b}] = true
			}
		}
	}
	return out
}

// evidence is a region's health signals.
type evidence struct {
	talks, answers    bool
	stopping, drained bool
	others            bool // two peer directors reach it
}

// subject is a region evaluated over time, next to a healthy one.
type subject struct {
	*world
	now              time.Time
	failed, answered int
	ever             bool
}

func newSubject() *subject {
	w := newWorld().region("a", 0, model("llama", 8, 0, 0)).region("b", 5, model("llama", 8, 0, 0))
	return &subject{world: w.heard("a", epoch.Add(-time.Hour)), now: epoch}
}

// after returns the state after a period of constant signals, probing twice a second.
func (s *subject) after(long time.Duration, e evidence) State {
	state := Unknown
	for end := s.now.Add(long); s.now.Before(end); {
		s.now = s.now.Add(500 * time.Millisecond)
		if e.answers {
			s.failed, s.answered, s.ever = 0, s.answered+1, true
		} else {
			s.failed, s.answered = s.failed+1, 0
		}
		state = s.judged(e, Probe{Region: "a", Failed: s.failed, Answered: s.answered, Ever: s.ever})
	}
	return state
}

func (s *subject) judged(e evidence, p Probe) State {
	s.in.Probes, s.in.Others, s.in.Overrides = []Probe{p, {Region: "b", Answered: 9, Ever: true}}, nil, nil
	s.heard("b", s.now)
	if e.talks {
		s.heard("a", s.now)
		s.status("a").Stopping = e.stopping
	}
	if e.drained {
		s.in.Overrides = []override.Override{{Do: override.Drain, Region: "a", At: override.Next(s.now, 0), Expires: s.now.Add(time.Hour)}}
	}
	if e.others {
		s.in.Others = []Sight{{Heard: s.now, Has: []core.RegionID{"a", "b"}}, {Heard: s.now, Has: []core.RegionID{"a", "b"}}}
	}
	s.in.Verdicts = Judge(s.inputs(), s.now)
	s.in.Control.Verdicts = s.in.Verdicts
	return s.in.Verdicts[0].State
}

// TestDocumentedTransitionsOccur checks that every documented transition can occur.
func TestDocumentedTransitionsOccur(t *testing.T) {
	// The signals that lead to each state.
	leads := map[State]evidence{
		Ready: {talks: true, answers: true}, Degraded: {talks: true}, Leaving: {talks: true, answers: true, stopping: true},
		Draining: {talks: true, answers: true, drained: true}, Lost: {},
	}
	// Preconditions for some edges, since the two signals do not change at once.
	first := map[edge]evidence{
		{Ready, Lost}: {answers: true}, {Leaving, Degraded}: {talks: true, stopping: true},
		{Draining, Degraded}: {talks: true, drained: true}, {Draining, Lost}: {drained: true},
	}
	edges := drawn(t)
	if len(edges) < 20 {
		t.Fatalf("only %d edges are drawn", len(edges))
	}
	for e := range edges {
		s := newSubject()
		if e.from == Unknown {
			if s.failed = 1; s.judged(evidence{}, Probe{Region: "a", Failed: 1}) != Unknown {
				t.Fatal("it is not unknown in the beginning")
			}
		} else {
			s.after(3*time.Second, leads[Ready])
			if got := s.after(5*time.Second, leads[e.from]); got != e.from {
				t.Fatalf("%v does not become %v", e.from, got)
			}
			if more, ok := first[e]; ok && s.after(5*time.Second, more) != e.from {
				t.Fatalf("%v does not stay with %+v", e.from, more)
			}
		}
		by := leads[e.to]
		if e == (edge{Lost, Degraded}) { // possible only through peers
			by = evidence{others: true}
		}
		before, reached := e.from, false
		for range 10 {
			now := s.after(500*time.Millisecond, by)
			reached = reached || before == e.from && now == e.to
			before = now
		}
		if !reached {
			t.Errorf("%v --> %v is drawn, and does not happen", e.from, e.to)
		}
	}
}

// TestNoUndocumentedTransitions checks that random signals cause only documented transitions.
func TestNoUndocumentedTransitions(t *testing.T) {
	edges, g := drawn(t), rand.New(rand.NewPCG(1, 2))
	for range 200 {
		s, e := newSubject(), evidence{}
		state := s.judged(e, Probe{Region: "a"})
		for range 200 {
			flip := []*bool{&e.talks, &e.answers, &e.stopping, &e.drained, &e.others}
			if i := g.IntN(3 * len(flip)); i < len(flip) {
				*flip[i] = !*flip[i]
			}
			next := s.after(500*time.Millisecond, e)
			if next != state && !edges[edge{state, next}] {
				t.Fatalf("%v --> %v happens, and is not drawn", state, next)
			}
			state = next
		}
	}
}
