package node

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// idleBeforeRetiring is how long a model must have had no request before it can be retired without force.
const idleBeforeRetiring = time.Minute

// snapshot returns the latest statuses, without the retired models.
func (n *Node) snapshot() core.Snapshot {
	return withoutRetired(n.gossip.Snapshot(), override.Stand(n.gossip.Overrides(), n.opts.Now()).Holds)
}

// withoutRetired returns s without the models that the active overrides retire. It copies s only if that lists any.
func withoutRetired(s core.Snapshot, active []override.Override) core.Snapshot {
	var reports []core.Report
	for _, o := range active {
		if !o.Retires() {
			continue
		}
		isRetired := func(m core.ModelStatus) bool { return m.Name == o.Model }
		for i := range s.Reports {
			if status := s.Reports[i].Status; status.Model(o.Model) == nil && !slices.ContainsFunc(status.Forwarded, isRetired) {
				continue
			}
			if reports == nil {
				reports = slices.Clone(s.Reports)
			}
			status := *reports[i].Status
			status.Models = slices.DeleteFunc(slices.Clone(status.Models), isRetired)
			status.Forwarded = slices.DeleteFunc(slices.Clone(status.Forwarded), isRetired)
			reports[i].Status = &status
		}
	}
	if reports == nil {
		return s
	}
	return core.NewSnapshot(reports)
}

// retiredModels lists the models that the active overrides retire, with the regions that still report them in s.
func retiredModels(active []override.Override, s core.Snapshot) (out []adminapi.RetiredModel) {
	for _, o := range active {
		if !o.Retires() {
			continue
		}
		x := adminapi.RetiredModel{Model: string(o.Model), Owner: o.Owner, Reason: o.Reason, Since: o.At.Time(), Expires: o.Expires}
		for _, r := range s.Regions() {
			if r.Model(o.Model) != nil {
				x.Regions = append(x.Regions, string(r.ID))
			}
		}
		out = append(out, x)
	}
	return out
}

// checkRetirement rejects the retirement of an unknown model and, unless it is forced, of one that clients use.
func (n *Node) checkRetirement(m core.ModelName, force bool) error {
	w := n.loop.state.Load()
	if pin := w.table.Orders.Pinned(m); pin != nil && pin.Retires() {
		return nil
	}
	if err := n.validateOverrideTarget(&override.Override{Model: m}); err != nil || force {
		return err
	}
	uses := w.usesOf(m, n.dashboard.recorder.LastRequest(m), n.opts.Now())
	if len(uses) == 0 {
		return nil
	}
	return &admin.Error{Status: http.StatusConflict, Err: fmt.Errorf("retiring %s could strand clients: %s; use --force to retire it anyway", m, strings.Join(uses, "; "))}
}

// usesOf describes the clients that retiring a model would strand.
func (w *routingState) usesOf(m core.ModelName, lastRequest, now time.Time) (out []string) {
	for _, h := range w.settings.hosts {
		if h.Model == m {
			out = append(out, fmt.Sprintf("the zone's host %q serves it, so change that host first", h.Label))
		}
	}
	running, served, uncounted, crowded := 0, false, false, false
	for _, r := range w.inputs.Snapshot.Regions() {
		if status := w.view.Index().Entry(r.ID, r.Models, m); status != nil && now.Sub(r.Heard) < idleBeforeRetiring {
			running, served = running+int(status.InFlight)+int(status.Queued), true
			// An alias or adapter has no counters, but shares the service time of a model that has served requests.
			uncounted = uncounted || status.Arrivals == 0 && status.Completions == 0 && status.Residence > 0
			if status.Follows != "" && roster.IsCrowded(r.Models) {
				crowded = true
			}
		}
	}
	switch idle := now.Sub(lastRequest); {
	case running > 0:
		out = append(out, fmt.Sprintf("%d requests are running or queued", running))
	case uncounted:
		out = append(out, "it is an alias or adapter of a model that has had requests, and its own are not counted")
	case crowded:
		out = append(out, "a region with it has too many models in use to report the requests of each")
	case served && idle < idleBeforeRetiring:
		out = append(out, fmt.Sprintf("its last request came %v ago, and it must be idle for %v", idle.Round(time.Second), idleBeforeRetiring))
	}
	return out
}
