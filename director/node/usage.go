package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director/internal/fleetusage"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// assembleUsage creates the collector of the fleet's totals. hasRun says whether the director has run before.
func (n *Node) assembleUsage(hasRun bool, countFailure func()) {
	dir := n.opts.TotalsDir
	if n.opts.StateFile != "" {
		dir = n.opts.StateFile + totals.DirectorSuffix
	}
	n.totals = totals.New(dir, n.opts.Now)
	if hasRun {
		n.totals.NoteEarlierUse()
	}
	n.prices = n.newPriceKeeper()
	n.peerListener = n.gossip.Serve(fleet.RoleDirector)
	n.usage = fleetusage.New(n.totals, fleetusage.Options{
		Agents: n.usageAgents, Directors: n.usagePeers, Regions: n.usageRegions, Dial: n.gossip.Dial, Now: n.opts.Now,
		Saved: func(err error) {
			diagnostics.Wrote(n.log, "the fleet's usage totals", err)
			if err != nil {
				countFailure()
				n.log.Error("failed to save the usage totals; they stay in memory", "dir", dir, "error", err)
			}
		},
	})
}

// usagePeers implements [fleetusage.Options.Directors].
func (n *Node) usagePeers() (names []string) {
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleDirector && m.State == gossip.MemberAlive && m.Name != n.opts.Gossip.Name {
			names = append(names, m.Name)
		}
	}
	return names
}

// serveTotals lets the other directors copy the totals until ctx is canceled.
func (n *Node) serveTotals(ctx context.Context) error {
	const timeout = 10 * time.Second
	mux := http.NewServeMux()
	mux.Handle("GET "+totals.Prefix, n.totals)
	s := &http.Server{
		Handler: mux, ReadTimeout: timeout, WriteTimeout: timeout, IdleTimeout: time.Minute, // longer than the interval of polls
		ErrorLog: slog.NewLogLogger(n.log.Handler(), slog.LevelDebug),
	}
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	if err := s.Serve(n.peerListener); !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// usageAgents returns the agents whose usage a report should include. Those that have left the fleet
// are omitted, because they will have no more.
func (n *Node) usageAgents() (out []fleetusage.Agent) {
	statuses := map[string]*core.Status{}
	for _, r := range n.gossip.Snapshot().Reports {
		statuses[string(r.Status.Agent)] = r.Status
	}
	for _, m := range n.gossip.Members() {
		if m.Role == gossip.RoleAgent && (m.State == gossip.MemberAlive || m.State == gossip.MemberDead) {
			a := fleetusage.Agent{Name: m.Name, Region: m.Region, Lost: m.State == gossip.MemberDead}
			if s := statuses[m.Name]; s != nil {
				a.Epoch, a.Stopping, a.Drained = s.Epoch, s.Stopping, s.Draining
			}
			out = append(out, a)
		}
	}
	return out
}

// usageRegions implements [fleetusage.Options.Regions].
func (n *Node) usageRegions() (known []core.RegionID, synced bool) {
	snapshot := n.gossip.Snapshot()
	for _, r := range snapshot.Regions() {
		if !hasLeft(snapshot, &r, n.opts.Now()) {
			known = append(known, r.ID)
		}
	}
	return known, n.gossip.Synced()
}

// hasLeft reports whether a region with a lasting drain has shut down, and so will have no more usage. The delay keeps the
// collector from taking an agent that was killed for one that was retired.
func hasLeft(s core.Snapshot, r *core.Region, now time.Time) bool {
	const delay = 30 * time.Second
	last := s.Agents(r.ID, r.Heard)
	mayRun := func(x core.Report) bool { return !x.Status.Stopping && slices.Contains(last, x.Status.Agent) }
	return r.LastingDrain && now.Sub(r.Heard) > delay && !slices.ContainsFunc(s.Reports, mayRun)
}

// adminUsage serves GET /api/v1/usage.
func (n *Node) adminUsage(r *http.Request) (any, error) {
	q, err := usage.ParseQuery(r.URL.Query(), n.opts.Now())
	if err != nil {
		return nil, admin.Invalid("%w", err)
	}
	if _, err := n.prices.Store(); err != nil { // this updates its terms
		return nil, err
	}
	report, err := n.usage.Report(r.Context(), q)
	if err != nil {
		return nil, admin.Invalid("%w", err)
	}
	return report, nil
}

// askAgents returns the handler of a route whose response is collected from the agents.
func askAgents[T any](n *Node, collect func(context.Context, usage.Filter) T) admin.Handler {
	return func(r *http.Request) (any, error) {
		f, err := usage.ParseFilter(r.URL.Query())
		if err != nil {
			return nil, admin.Invalid("%w", err)
		}
		if known, _ := n.usageRegions(); f.Region != "" && !slices.Contains(known, core.RegionID(f.Region)) {
			return nil, unknown("region", f.Region, regionNames(n.Table()))
		}
		return collect(r.Context(), f), nil
	}
}

// adminProbe serves [backends.ProbePath].
func (n *Node) adminProbe(r *http.Request) (any, error) {
	var p backends.Probe
	if err := admin.Read(r, &p); err != nil {
		return nil, err
	}
	return n.usage.Probe(r.Context(), p), nil
}
