package today

import (
	"context"
	"log/slog"
	"math"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Options say what a director that answers nobody compares itself with.
type Options struct {
	// Name is what clients ask for today, and Servers whom. Without a name there is no shadow.
	Name    string
	Servers []netip.AddrPort
	// Host is the label of the director's zone that is to take the place of Name; "" is the zone
	// itself.
	Host string
	// Every is how long one comparison takes; the next follows at once.
	Every time.Duration
	// Regions are addresses by which regions are reached today, beside those that their agents say.
	Regions map[string][]netip.Addr
}

// Shadow compares all the time. Make it with [NewShadow].
type Shadow struct {
	opts Options
	// would makes what the director would answer: turn gives other networks each time.
	would   func(turn int) (*Answers, error)
	look    func(*Cell)
	log     *slog.Logger
	metrics *metrics
	last    atomic.Pointer[Answers]
}

// NewShadow makes a shadow of a director, which tells by would for which networks to ask and what it
// would answer, and by look what it would answer a cell by now.
func NewShadow(o Options, would func(turn int) (*Answers, error), look func(*Cell), log *slog.Logger, r *prometheus.Registry) *Shadow {
	return &Shadow{opts: o, would: would, look: look, log: log, metrics: newMetrics(r)}
}

// Last is what was found last, nil if that is nothing yet.
func (s *Shadow) Last() *Answers { return s.last.Load() }

// again is how soon a comparison that could not be made is tried again: a director that has just
// started hears of its regions in seconds.
const again = 5 * time.Second

// Run compares until ctx ends. That it can't once, as before the first region is heard of, is nothing
// to say.
func (s *Shadow) Run(ctx context.Context) error {
	failed := 0
	for turn := 0; ctx.Err() == nil; turn++ {
		if err := s.compare(ctx, turn); err != nil {
			if failed++; failed == 2 {
				s.log.Warn("shadow comparison failed", "name", s.opts.Name, "error", err)
			}
			pause(ctx, again)
			continue
		}
		failed = 0
	}
	return nil
}

func (s *Shadow) compare(ctx context.Context, turn int) error {
	a, err := s.would(turn)
	if err != nil {
		return err
	}
	networks := 0
	for _, c := range a.Cells {
		networks += len(c.Networks)
	}
	every := s.opts.Every / time.Duration(max(1, networks))
	if err := a.Ask(ctx, Question{Name: s.opts.Name, Servers: s.opts.Servers, Every: every, Look: s.look}); err != nil {
		return err
	}
	found := []any{"name", s.opts.Name, "networks", networks, "unanswered", a.Unanswered}
	moves, by := a.moves(), map[string]Sum{}
	for _, weight := range []string{"people", "requests"} {
		if weight == "requests" && !a.measured() {
			continue
		}
		x := sum(moves, weights[weight])
		by[weight] = x
		found = append(found, slog.Group(weight, "alike", short(x.Alike), "nearer", short(x.Nearer), "further", short(x.Further), "rtt_change_ms", short(x.Change)))
	}
	s.metrics.show(a, by)
	s.last.Store(a)
	if a.Blind {
		s.log.Warn("existing DNS service ignores or does not receive EDNS Client Subnet", "name", s.opts.Name)
	}
	s.log.Info("shadow comparison finished", found...)
	return nil
}

// short is a number with as many digits as are worth reading.
func short(x float64) float64 { return math.Round(1000*x)/1000 + 0 } // no -0
