// Package link models a network link: it decides when each packet arrives and whether it
// is dropped or duplicated. Time and randomness are arguments, so the same seed and
// traffic always give the same result.
package link

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Shape holds the impairment settings of one direction of a link. The zero value delivers
// every packet immediately.
type Shape struct {
	// Delay is the one-way delay. Each packet gets a random extra delay below Jitter. Jitter
	// never reorders packets: they wait for their predecessors.
	Delay  time.Duration `json:"delay"`
	Jitter time.Duration `json:"jitter,omitempty"`
	// Loss, Duplicate and Reorder are the fractions of packets that are dropped, delivered
	// twice, and held back so that later ones overtake them.
	Loss      Share `json:"loss,omitempty"`
	Duplicate Share `json:"duplicate,omitempty"`
	Reorder   Share `json:"reorder,omitempty"`
	// Rate is the bandwidth; 0 is unlimited. A packet that would wait longer than Queue is
	// dropped. A zero Queue means [DefaultQueue].
	Rate  Rate          `json:"rate,omitempty"`
	Queue time.Duration `json:"queue,omitempty"`
	// Cut drops all new packets. Packets in flight still arrive.
	Cut bool `json:"cut,omitempty"`
}

// DefaultQueue is the default buffer depth. Router buffers conventionally hold one RTT of traffic
// (RFC 3439, section 4.2), and 100 ms is the RTT across a continent or an ocean. A smaller buffer
// keeps TCP from reaching the link's rate; a larger one simulates bufferbloat.
const DefaultQueue = 100 * time.Millisecond

// MaxDelay is the largest delay that a link may have, because packets in flight are held in memory.
// It is far above the delay of any real path.
const MaxDelay = time.Minute

// Check returns an error for each setting that is out of range.
func (s Shape) Check() error {
	var errs []error
	for _, d := range [...]struct {
		name string
		d    time.Duration
	}{{"delay", s.Delay}, {"jitter", s.Jitter}, {"queue", s.Queue}} {
		if d.d < 0 || d.d > MaxDelay {
			errs = append(errs, fmt.Errorf("%s %v: must be 0s to %v", d.name, d.d, MaxDelay))
		}
	}
	for _, p := range [...]struct {
		name  string
		share Share
	}{{"loss", s.Loss}, {"duplicate", s.Duplicate}, {"reorder", s.Reorder}} {
		if p.share < 0 || p.share > Whole {
			errs = append(errs, fmt.Errorf("%s %v: must be 0%% to 100%%", p.name, p.share))
		}
	}
	if s.Rate < 0 || s.Rate > maxRate {
		errs = append(errs, fmt.Errorf("rate %v: must be 0bit to %v", s.Rate, maxRate))
	}
	return errors.Join(errs...)
}

// String lists the non-zero settings, or returns "none".
func (s Shape) String() string {
	var parts []string
	add := func(on bool, format string, args ...any) {
		if on {
			parts = append(parts, fmt.Sprintf(format, args...))
		}
	}
	add(s.Cut, "cut")
	add(s.Delay > 0, "delay %v", s.Delay)
	add(s.Jitter > 0, "jitter %v", s.Jitter)
	add(s.Loss > 0, "loss %v", s.Loss)
	add(s.Duplicate > 0, "duplicate %v", s.Duplicate)
	add(s.Reorder > 0, "reorder %v", s.Reorder)
	add(s.Rate > 0, "rate %v", s.Rate)
	add(s.Queue > 0, "queue %v", s.Queue)
	if len(parts) == 0 {
		return "none"
	}
	return strings.Join(parts, ", ")
}

// Change is a partial update of a [Shape]. Nil fields are left unchanged.
type Change struct {
	Delay     *time.Duration `json:"delay,omitempty" mapstructure:"delay"`
	Jitter    *time.Duration `json:"jitter,omitempty" mapstructure:"jitter"`
	Loss      *Share         `json:"loss,omitempty" mapstructure:"loss"`
	Duplicate *Share         `json:"duplicate,omitempty" mapstructure:"duplicate"`
	Reorder   *Share         `json:"reorder,omitempty" mapstructure:"reorder"`
	Rate      *Rate          `json:"rate,omitempty" mapstructure:"rate"`
	Queue     *time.Duration `json:"queue,omitempty" mapstructure:"queue"`
	Cut       *bool          `json:"cut,omitempty" mapstructure:"cut"`
}

// Of returns s with the change applied.
func (c Change) Of(s Shape) Shape {
	set(&s.Delay, c.Delay)
	set(&s.Jitter, c.Jitter)
	set(&s.Loss, c.Loss)
	set(&s.Duplicate, c.Duplicate)
	set(&s.Reorder, c.Reorder)
	set(&s.Rate, c.Rate)
	set(&s.Queue, c.Queue)
	set(&s.Cut, c.Cut)
	return s
}

func set[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}
