package scorecard

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// Traffic is one kind of request in a [Mixture]. Sizes are in tokens. All but Shared vary by half of their value.
type Traffic struct {
	Name     string
	Streamed bool
	// Each prompt begins with one of Texts common texts, which have Shared tokens.
	Texts, Shared int
	// First is the rest of a conversation's first prompt, or of a single request's.
	First, Answer int

	// Users hold conversations of about Turns turns. A turn follows an answer after about Pause, and adds Growth tokens.
	Users, Turns, Growth int
	Pause                time.Duration

	// Without users, PerSecond prompts arrive at random. Each is sent Copies times at once, as in reinforcement learning.
	PerSecond float64
	Copies    int
}

func (t Traffic) String() string {
	sizes := fmt.Sprintf("%d×%d+%d tokens, answers of %d, streamed %t", t.Texts, t.Shared, t.First, t.Answer, t.Streamed)
	if t.Users > 0 {
		return fmt.Sprintf("%d %s (%s, %d turns, pause %v)", t.Users, t.Name, sizes, t.Turns, t.Pause)
	}
	return fmt.Sprintf("%.2f×%d %s a second (%s)", t.PerSecond, max(1, t.Copies), t.Name, sizes)
}

// ownTokens returns the mean size of a prompt without its common text.
func (t Traffic) ownTokens() int { return t.First + t.Turns*t.Growth/2 }

// source draws the calls of one user, or all calls of a traffic without users. They are the same under every policy.
type source struct {
	Traffic
	rng       *rand.Rand
	firstText uint64
	last      call
	left      int // calls until the next conversation or group
}

// newSource returns a source for the traffic numbered kind.
func (t Traffic) newSource(seed uint64, kind, user int) *source {
	firstText := uint64(1+kind) << 32
	return &source{Traffic: t, rng: rand.New(rand.NewPCG(seed, firstText+uint64(user))), firstText: firstText}
}

func (s *source) vary(mean int) int { return max(1, int(float64(mean)*(0.5+s.rng.Float64()))) }

func (s *source) next() call {
	switch {
	case s.left == 0:
		s.begin()
	case s.Turns > 0:
		s.last.grow(float64(s.vary(s.Growth)))
	}
	s.left--
	s.last.tokens = s.vary(s.Answer)
	s.last.pause = seconds(s.rng.ExpFloat64() * s.Pause.Seconds())
	return s.last
}

// begin starts a conversation, or a group of identical prompts.
func (s *source) begin() {
	s.left = max(s.vary(s.Turns), s.Copies)
	c := call{user: s.Name, streamed: s.Streamed, shared: s.Shared, prompt: s.Shared + s.vary(s.First)}
	if s.Shared > 0 {
		c.document = s.firstText + s.rng.Uint64N(uint64(s.Texts))
	}
	switch name := 1 + s.rng.Uint64()>>3; {
	case s.Copies > 1:
		c.document = name
		c.shared = c.prompt
	case s.Turns > 0:
		c.conversation = name
	}
	s.last = c
}

// converse sends a user's turns until the given time.
func (r *run) converse(s *source, until time.Duration) {
	if r.clock.Now() >= until {
		return
	}
	c := s.next()
	r.open++
	r.call(c, func() {
		r.clock.After(c.pause, func() { r.converse(s, until) })
	})
}

// sendAtRandom schedules single requests for the time lasts. Their rate rises from zero during ramp.
func (r *run) sendAtRandom(s *source, ramp, lasts time.Duration) {
	gap := func() time.Duration { return seconds(s.rng.ExpFloat64() / s.PerSecond) }
	for at := gap(); at < lasts; at += gap() {
		if s.rng.Float64()*ramp.Seconds() > at.Seconds() {
			continue
		}
		for i := range max(1, s.Copies) {
			c := s.next()
			r.open++
			r.clock.After(at+time.Duration(i)*time.Millisecond, func() { r.call(c, func() {}) })
		}
	}
}
