// Package rollout has changed settings go to one director first, and to the others once that one has
// answered by them for a while. Directors tell each other a digest of the settings that they answer by,
// so that no change goes by unseen, whatever it is of; what time it is, and who is alive, they are
// told. It does no I/O.
package rollout

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// Word is what a director says of the settings that it answers by.
type Word struct {
	Settings  uint64        // their digest, 0 if it is not said
	Age       time.Duration // for how long it has answered by them
	TakenBack uint64        // the digest of those that it has tried last and gone back from, 0 if there are none
}

// Later is the error of settings whose turn has not come.
type Later struct {
	wait time.Duration
	why  string
}

func (l *Later) Error() string { return l.why }

// After is how long to wait until it is worth to try again.
func (l *Later) After() time.Duration { return l.wait }

// silence is after which time a director that is there and says nothing of its settings has none to
// answer by: the others say theirs each second.
const silence = 3 * time.Second

// Stage is how far a director's settings have come, and the others'. Its methods can be called at the
// same time.
type Stage struct {
	name string

	mu     sync.Mutex
	own    Word // without its age
	since  time.Time
	before uint64 // the settings that its own have replaced, 0 if it has gone back to these
	others map[string]heard
	next   uint64    // the settings whose turn was asked for last
	asked  time.Time // for the first time
}

type heard struct {
	Word
	at time.Time
}

// New is the stage of a director that answers by settings from now on.
func New(name string, settings uint64, now time.Time) *Stage {
	return &Stage{name: name, own: Word{Settings: settings}, since: now, others: map[string]heard{}}
}

// Hear takes another director's word.
func (s *Stage) Hear(from string, w Word, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.others[from] = heard{w, now}
}

// Say is this director's word.
func (s *Stage) Say(now time.Time) Word {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := s.own
	w.Age = max(0, now.Sub(s.since))
	return w
}

// Taken notes that the director answers by settings from now on, and reports whether they are others
// than before.
func (s *Stage) Taken(settings uint64, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if settings == s.own.Settings {
		return false
	}
	s.before, s.own, s.since = s.own.Settings, Word{Settings: settings}, now
	return true
}

// TakenBack notes that it has gone back to settings from the last ones.
func (s *Stage) TakenBack(to uint64, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.before, s.own, s.since = 0, Word{Settings: to, TakenBack: s.own.Settings}, now
}

// Turn is nil if the director may answer by settings now, else [Later]. Alive are the other
// directors.
//
// The first by name goes first, and the others when any has answered by them for the time of a trial.
// Where those before have not got them by then, somebody changes one director by hand, or has them
// differ for good: then it is this one's turn. Who says nothing of its settings answers nobody, and does
// not count. The settings before the last change are nobody's concern: that is how an operator goes back.
func (s *Stage) Turn(settings uint64, alive []string, trial time.Duration, now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.others, func(name string, _ heard) bool { return !slices.Contains(alive, name) })
	if settings == s.own.Settings || settings == s.before || trial <= 0 {
		return nil
	}
	if s.next != settings {
		s.next, s.asked = settings, now
	}
	ready, before := false, time.Duration(0) // how long others go first
	var later *Later
	for _, name := range slices.Sorted(slices.Values(alive)) {
		other, said := s.others[name]
		age := other.Age + max(0, now.Sub(other.at))
		switch {
		case other.TakenBack == settings:
			return &Later{trial, name + " rolled back the new configuration: fix it on all directors"}
		case other.Settings == settings && age >= trial:
			ready = true
		case other.Settings == settings:
			later = &Later{trial - age, fmt.Sprintf("waiting for %s to run the new configuration for %v", name, trial)}
		case name < s.name && said:
			before += trial
		case !said:
			before = max(before, silence)
		}
	}
	left := before - now.Sub(s.asked)
	switch {
	case ready:
		return nil
	case later != nil:
		return later
	case left > 0:
		return &Later{min(left, trial), fmt.Sprintf("waiting for another director to run the new configuration for %v", trial)}
	}
	return nil
}
