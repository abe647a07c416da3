package wan

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/simulations/wan/link"
)

// Order changes links of a running WAN, for the packets to come; what is under way
// arrives.
type Order struct {
	// Do is shape (make the Change), cut, or heal (be again as when opened).
	Do string `json:"do"`
	// From and To are sites, or empty for all. Both directions between them change,
	// unless OneWay: then only from From to To.
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	OneWay bool   `json:"one_way,omitempty"`
	// Change is what becomes different; durations are in nanoseconds.
	Change link.Change `json:"change,omitzero"`
}

// ErrRefused is the error for an order that can't be carried out.
var ErrRefused = errors.New("refused")

// LinkState is one direction between two sites.
type LinkState struct {
	From   string      `json:"from"`
	To     string      `json:"to"`
	Shape  link.Shape  `json:"shape"`
	Counts link.Counts `json:"counts"`
}

// Apply carries out an order, wholly or, with an [ErrRefused], not at all. It returns the
// links that the order meant.
func (w *WAN) Apply(o Order) ([]LinkState, error) {
	for _, name := range [...]string{o.From, o.To} {
		if _, known := w.index[name]; !known && name != "" {
			return nil, fmt.Errorf("%w: unknown site %q: must be one of %s", ErrRefused, name, strings.Join(w.names(), ", "))
		}
	}
	if o.From == o.To && o.From != "" {
		return nil, fmt.Errorf("%w: %s has no link to itself; name another site, or omit it to match all", ErrRefused, o.From)
	}
	change := o.Change
	switch o.Do {
	case "shape", "heal":
	case "cut":
		yes := true
		change = link.Change{Cut: &yes}
	default:
		return nil, fmt.Errorf("%w: unknown command %q: must be shape, cut or heal", ErrRefused, o.Do)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var to []link.Shape
	for i, j := range w.pairs(o) {
		s := change.Of(w.links[i][j].Shape())
		if o.Do == "heal" {
			s = w.asOpened[i][j]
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

// pairs are the links that an order means.
func (w *WAN) pairs(o Order) func(yield func(i, j int) bool) {
	means := func(from, to int) bool {
		return (o.From == "" || w.sites[from].Name == o.From) && (o.To == "" || w.sites[to].Name == o.To)
	}
	return func(yield func(i, j int) bool) {
		for i := range w.sites {
			for j := range w.sites {
				if i != j && (means(i, j) || !o.OneWay && means(j, i)) && !yield(i, j) {
					return
				}
			}
		}
	}
}

// Links are all links as they are now.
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

func (w *WAN) names() []string {
	names := make([]string, 0, len(w.sites))
	for _, s := range w.sites {
		names = append(names, s.Name)
	}
	return slices.Clip(names)
}
