package shadow

import (
	"context"
	"log/slog"
	"math"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// Options configures shadow mode.
type Options struct {
	// Name is the existing DNS name, and Servers are queried for it. An empty Name disables shadow mode.
	Name    string
	Servers []netip.AddrPort
	// Host is the label in the director's zone that will replace Name; "" is the apex.
	Host string
	// Every is the duration of one comparison. Comparisons run back to back.
	Every time.Duration
	// Regions lists further addresses of each region that the existing service returns.
	Regions map[string][]netip.Addr
}

// Shadow runs comparisons continuously. Create it with [NewShadow].
type Shadow struct {
	opts Options
	// sample returns the director's routing, with different sample networks for each round.
	sample  func(turn int) (*Answers, error)
	refresh func(*Cell)
	log     *slog.Logger
	metrics *metrics
	last    atomic.Pointer[Answers]
}

// NewShadow returns a Shadow. The would callback returns the director's routing and sample networks
// for a round, and the look callback refreshes the routing of one cell.
func NewShadow(o Options, would func(turn int) (*Answers, error), look func(*Cell), log *slog.Logger, r *prometheus.Registry) *Shadow {
	return &Shadow{opts: o, sample: would, refresh: look, log: log, metrics: newMetrics(r)}
}

// Last returns the latest comparison, or nil.
func (s *Shadow) Last() *Answers { return s.last.Load() }

// retryDelay is the wait after a failed comparison. A new director discovers its regions within
// seconds.
const retryDelay = 5 * time.Second

// Run compares until ctx is canceled. A single failure is normal at startup and is not logged.
func (s *Shadow) Run(ctx context.Context) error {
	failed := 0
	for turn := 0; ctx.Err() == nil; turn++ {
		if err := s.compare(ctx, turn); err != nil {
			if failed++; failed == 2 {
				s.log.Warn("shadow comparison failed", "name", s.opts.Name, "error", err)
			}
			wakeup.Sleep(ctx, retryDelay)
			continue
		}
		failed = 0
	}
	return nil
}

func (s *Shadow) compare(ctx context.Context, turn int) error {
	a, err := s.sample(turn)
	if err != nil {
		return err
	}
	networks := 0
	for _, c := range a.Cells {
		networks += len(c.Networks)
	}
	every := s.opts.Every / time.Duration(max(1, networks))
	if err := a.Ask(ctx, Question{Name: s.opts.Name, Servers: s.opts.Servers, Every: every, Look: s.refresh}); err != nil {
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
		found = append(found, slog.Group(weight, "alike", round3(x.Alike), "nearer", round3(x.Nearer), "further", round3(x.Further), "rtt_change_ms", round3(x.Change)))
	}
	s.metrics.update(a, by)
	s.last.Store(a)
	if a.Blind {
		s.log.Warn("existing DNS service ignores or does not receive EDNS Client Subnet", "name", s.opts.Name)
	}
	s.log.Info("shadow comparison finished", found...)
	return nil
}

// round3 rounds to three decimals for logging.
func round3(x float64) float64 { return math.Round(1000*x)/1000 + 0 } // avoids -0
