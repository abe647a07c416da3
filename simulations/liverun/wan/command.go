package wan

import (
	"errors"
	"fmt"

	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// Order is a command that changes links of a running WAN. Packets in flight are
// unaffected.
type Order struct {
	// Do is "shape" (apply Change), "cut" or "heal" (restore the initial settings).
	Do string `json:"do"`
	// From and To name sites; empty matches all. Both directions change unless OneWay is
	// set.
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	OneWay bool   `json:"one_way,omitempty"`
	// Change holds the settings to modify. In JSON, durations are in nanoseconds.
	Change link.Change `json:"change,omitzero"`
}

// ErrRefused indicates an invalid command.
var ErrRefused = errors.New("refused")

// LinkState holds the settings and counters of one direction between two sites.
type LinkState struct {
	From   string      `json:"from"`
	To     string      `json:"to"`
	Shape  link.Shape  `json:"shape"`
	Counts link.Counts `json:"counts"`
}

// Apply executes a command atomically and returns the links it matched. On failure
// nothing changes and the error wraps [ErrRefused].
func (w *WAN) Apply(o Order) ([]LinkState, error) {
	for _, name := range [...]string{o.From, o.To} {
		if _, err := w.Site(name); err != nil && name != "" {
			return nil, err
		}
	}
	if o.From == o.To && o.From != "" {
		return nil, fmt.Errorf("%w: %s has no link to itself; name another site, or omit it to match all", ErrRefused, o.From)
	}
	change := o.Change
	switch o.Do {
	case "shape", "heal":
	case "cut":
		change = link.Change{Cut: new(true)}
	default:
		return nil, fmt.Errorf("%w: unknown command %q: must be shape, cut or heal", ErrRefused, o.Do)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var to []link.Shape
	for i, j := range w.pairs(o) {
		s := change.Of(w.links[i][j].Shape())
		if o.Do == "heal" {
			s = w.initial[i][j]
		}
		if err := s.Check(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		to = append(to, s)
	}
	var changed []LinkState
	for i, j := range w.pairs(o) {
		l, s := w.links[i][j], to[len(changed)]
		if old := l.Shape(); old != s {
			w.log.Info("link changed", "from", w.sites[i].Name, "to", w.sites[j].Name, "old", old.String(), "new", s.String())
		}
		l.Set(s)
		changed = append(changed, w.stateLocked(i, j))
	}
	return changed, nil
}

// pairs iterates over the site index pairs that a command matches.
func (w *WAN) pairs(o Order) func(yield func(i, j int) bool) {
	matches := func(from, to int) bool {
		return (o.From == "" || w.sites[from].Name == o.From) && (o.To == "" || w.sites[to].Name == o.To)
	}
	return func(yield func(i, j int) bool) {
		for i := range w.sites {
			for j := range w.sites {
				if i != j && (matches(i, j) || !o.OneWay && matches(j, i)) && !yield(i, j) {
					return
				}
			}
		}
	}
}

// Links returns the current state of all links.
func (w *WAN) Links() []LinkState {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []LinkState
	for i, j := range w.pairs(Order{}) {
		all = append(all, w.stateLocked(i, j))
	}
	return all
}

func (w *WAN) stateLocked(i, j int) LinkState {
	l := w.links[i][j]
	return LinkState{From: w.sites[i].Name, To: w.sites[j].Name, Shape: l.Shape(), Counts: l.Counts()}
}
