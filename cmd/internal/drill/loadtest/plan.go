// Package loadtest fills a model's pods with requests of low priority, so that the agents learn what those pods can carry.
//
// A client is a loop that keeps one request open. The test adds clients in each region until the agents have proven the
// pods' slots, then lets its requests use the reserve that is otherwise kept for users, and measures the throughput.
package loadtest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// Options describes a test.
type Options struct {
	Model string
	// Regions selects the regions to fill. Empty means all that have pods for the model.
	Regions []string
	// URL, if set, replaces the addresses that the gateways report.
	URL string
	// Requests describes what the clients send.
	Requests Requests
	// MaxClients bounds the clients in each region. Zero sets no bound.
	MaxClients int
	// MaxDelay is how much later than before the test users may get their first token.
	MaxDelay time.Duration
	// Caches adds a first stage that fills the prefix caches.
	Caches bool
}

// Plan is a test that is ready to run.
type Plan struct {
	Options
	// Simulate settles a close call after the test.
	Simulate func(context.Context) (*drillverdict.Answer, error)
	// served is the model that has the pods. It differs from Model for an alias or an adapter.
	served     string
	standalone bool
	gateways   []gateway
	// isPartial means that the model also has pods in regions that the test leaves out.
	isPartial bool
}

// NewPlan checks the options against the overview of the daemon at an admin address.
func NewPlan(o Options, fleet *adminapi.Overview, admin string) (*Plan, error) {
	p := &Plan{Options: o, served: servedModel(fleet, o.Model), standalone: fleet.Standalone}
	models := modelsByRegion(fleet.Regions, p.served)
	maps.DeleteFunc(models, func(_ string, m *adminapi.Model) bool { return m.Pods == 0 })
	available := slices.Sorted(maps.Keys(models))
	if len(available) == 0 {
		return nil, fmt.Errorf("no pod serves %s; rhumb status lists the models", mark.Name(o.Model))
	}
	p.Regions = slices.Compact(slices.Sorted(slices.Values(o.Regions)))
	if len(p.Regions) == 0 {
		p.Regions = available
	}
	p.isPartial = len(p.Regions) < len(available)
	for _, id := range p.Regions {
		m := models[id]
		if m == nil {
			return nil, fmt.Errorf("--region: %s has no pod for %s; choose from %s", mark.Name(id), mark.Name(o.Model), mark.List(available))
		}
		if hasConversations := m.Caches != nil && m.Caches.ContextTokens > 0; hasConversations && o.Requests.evicts() && !o.Caches {
			return nil, fmt.Errorf("prompts of this length would evict users' conversations in %s; "+
				"say with --cached-tokens how much of a prompt is usually cached, or accept that with --caches", mark.Name(id))
		}
		g, err := findGateway(fleet, id, o.URL, admin)
		if err != nil {
			return nil, err
		}
		p.gateways = append(p.gateways, g)
	}
	return p, nil
}

// Served returns the model whose pods the test fills.
func (p *Plan) Served() string { return p.served }

func servedModel(fleet *adminapi.Overview, name string) string {
	name = cmp.Or(fleet.Aliases[name], name)
	for _, m := range modelsByRegion(fleet.Regions, name) {
		if m.Follows != "" {
			return m.Follows
		}
	}
	return name
}

// modelsByRegion returns the current figures of a model.
func modelsByRegion(all []adminapi.Region, name string) map[string]*adminapi.Model {
	models := map[string]*adminapi.Model{}
	for r := range all {
		region := &all[r]
		i := slices.IndexFunc(region.Models, func(m adminapi.Model) bool { return m.Name == name })
		if i >= 0 && !region.Stale {
			models[region.ID] = &region.Models[i]
		}
	}
	return models
}

// String says what the test will do.
func (p *Plan) String() string {
	where := ""
	if !p.standalone {
		where = " in " + mark.List(p.Regions)
	}
	lines := []string{
		fmt.Sprintf("This test fills the pods of %s%s with %s, for a few minutes.", mark.Name(p.served), where, p.Requests),
		"Users go first, but may wait for a slot. The test stops if they get errors, or wait much longer than now.",
		"It does not count as a peak, and uses no hosted provider. Autoscalers may add pods.",
		"If the gateways need a key, it creates one that expires within a minute of its end.",
	}
	if p.Caches {
		lines = append(lines, "It first fills the prefix caches, which evicts users' prompts and takes up to 15 minutes more.")
	}
	return strings.Join(lines, "\n")
}
