package gossip_test

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

// challengeSink stands for a director's table of challenges.
type challengeSink struct {
	mu      sync.Mutex
	held    map[string][]gossip.DNSChallenge // by role, holder and member
	refusal error
}

func (s *challengeSink) connect(o *gossip.Options) {
	s.held = map[string][]gossip.DNSChallenge{}
	o.OnChallenges = func(from *fleet.Cert, member string, all []gossip.DNSChallenge, _ time.Time) error {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.held[string(from.Role)+" "+from.Name+" "+member] = all
		return s.refusal
	}
}

func (s *challengeSink) has(who string, want []gossip.DNSChallenge) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Equal(s.held[who], want)
}

var someChallenges = []gossip.DNSChallenge{{Name: "_acme-challenge.example.com", Value: "one"}}

func TestChallengesReachEveryDirector(t *testing.T) {
	withCluster(t, func(w *cluster) {
		var first, second, late challengeSink
		ns1, _, eu := w.add("ns1", first.connect), w.add("ns2", second.connect), w.agent("eu/a")
		w.until(converge, "the fleet forms", func() bool { return eu.alive() == 3 && ns1.alive() == 3 && w.procs["ns2"].alive() == 3 })
		advance(5 * time.Second)
		for who, member := range map[string]*proc{"region eu eu/a": eu, "director ns1 ns1": ns1} {
			began := time.Now()
			if err := member.PresentChallenges(w.t.Context(), someChallenges); err != nil || time.Since(began) > time.Second {
				w.t.Fatalf("%s: %v after %v", who, err, time.Since(began))
			}
			if !first.has(who, someChallenges) || !second.has(who, someChallenges) {
				w.t.Errorf("%s returned before both directors had its challenges", who)
			}
		}
		w.add("ns3", late.connect)
		w.until(converge, "a new director gets the challenges", func() bool { return late.has("region eu eu/a", someChallenges) })
	})
}

func TestChallengesWithBadDirectors(t *testing.T) {
	refusing := &challengeSink{refusal: errors.New("not your name")}
	for name, c := range map[string]struct {
		directors []func(*gossip.Options) // nil is a release that ignores challenges
		want      string
	}{
		"none":              {nil, "no director is connected"},
		"only a silent one": {[]func(*gossip.Options){nil}, "check the version and log of ns1"},
		"one of two silent": {[]func(*gossip.Options){nil, new(challengeSink).connect}, ""},
		"one of two refuses": {
			[]func(*gossip.Options){new(challengeSink).connect, refusing.connect}, "director ns2 refused the ACME challenges: not your name",
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(w *cluster) {
				for i, change := range c.directors {
					w.add([]string{"ns1", "ns2"}[i], change)
				}
				eu := w.agent("eu/a")
				w.until(converge, "the fleet forms", func() bool { return eu.alive() == 1+len(c.directors) })
				advance(time.Minute)
				err := eu.PresentChallenges(w.t.Context(), someChallenges)
				if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
					w.t.Errorf("got %v, want %q", err, c.want)
				}
			})
		})
	}
}
