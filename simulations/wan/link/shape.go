// Package link decides how packets fare between sites: when each arrives, how often,
// or that it does not. It is pure: time and chance are arguments, so that the same
// seed and the same packets at the same times give the same answer.
package link

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Shape is how one direction between two sites treats packets. The zero Shape
// delivers everything at once.
type Shape struct {
	// Delay is one way; Jitter adds to it a time drawn for each packet, below Jitter.
	// Packets that jitter does not let arrive in order wait for those before them.
	Delay  time.Duration `json:"delay"`
	Jitter time.Duration `json:"jitter,omitempty"`
	// Loss, Duplicate and Reorder are shares of the packets: that vanish, that arrive
	// twice, that are held back so that later ones overtake them.
	Loss      Share `json:"loss,omitempty"`
	Duplicate Share `json:"duplicate,omitempty"`
	Reorder   Share `json:"reorder,omitempty"`
	// Rate is of the line, 0 for no limit. Queue is for how long a packet may wait for
	// it at most, [DefaultQueue] with 0; who would wait longer is dropped.
	Rate  Rate          `json:"rate,omitempty"`
	Queue time.Duration `json:"queue,omitempty"`
	// Cut lets nothing in. What is under way arrives.
	Cut bool `json:"cut,omitempty"`
}

// DefaultQueue is the depth of a line's buffer. Router buffers are sized by the rule
// of one round trip's worth of the rate (RFC 3439, section 4.2), and 100 ms is that of
// a path within a continent or across one ocean. Less starves a TCP connection of the
// rate; more is bufferbloat, which can be asked for.
const DefaultQueue = 100 * time.Millisecond

// MaxDelay bounds delays: a minute is four times what any real path takes, and what
// is under way is held in memory.
const MaxDelay = time.Minute

// Check refuses a shape that no line can have.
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

// String lists what the shape does, "none" if nothing.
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

// Change is what becomes different of a shape; nil leaves what is.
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

// Of is the shape with the change made.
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
