package fleetusage

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
)

// backendsEvery is how often the state of backends is read.
const backendsEvery = 5 * time.Second

// Backends returns each agent's backends, and the fields that any agent's clients send.
func (c *Collector) Backends(ctx context.Context, f usage.Filter) backends.List {
	replies, warnings := query[backends.List](ctx, c, backends.Path, f)
	all := backends.List{Backends: []backends.Backend{}, Warnings: warnings, Unreported: slices.Clone(warnings)}
	for _, r := range replies {
		for _, b := range r.body.Backends {
			b.Region, b.Agent = string(r.from.Region), r.from.Name
			all.Backends = append(all.Backends, b)
		}
		for _, l := range r.body.LeftOut {
			l.Region, l.Agent = string(r.from.Region), r.from.Name
			all.LeftOut = append(all.LeftOut, l)
		}
		for _, p := range r.body.Pressure {
			p.Region = string(r.from.Region)
			all.Pressure = append(all.Pressure, p)
		}
		all.Fields = append(all.Fields, r.body.Fields...)
		for _, warning := range r.body.Warnings {
			if !slices.Contains(all.Warnings, warning) { // the agents of a region have the same
				all.Warnings = append(all.Warnings, warning)
			}
		}
	}
	slices.SortStableFunc(all.Backends, backends.Compare)
	slices.SortStableFunc(all.LeftOut, func(a, b backends.LeftOut) int { return cmp.Compare(a.Agent, b.Agent) })
	slices.Sort(all.Fields)
	all.Fields = slices.Compact(all.Fields)
	return all
}

// WatchBackends passes the fleet's backends to update until ctx is canceled.
func (c *Collector) WatchBackends(ctx context.Context, update func(*backends.List)) error {
	for wakeup.Rest(ctx, backendsEvery) {
		update(new(c.Backends(ctx, usage.Filter{Limit: 1, Minutes: 1})))
	}
	return nil
}

// Probe passes a probe to the agent that it names.
func (c *Collector) Probe(ctx context.Context, p backends.Probe) (reply backends.Reply) {
	ctx, cancel := context.WithTimeout(ctx, backends.ProbeTimeout+time.Second)
	defer cancel()
	request, _ := json.Marshal(p) // it was decoded from JSON
	body, err := c.send(ctx, Agent{Name: p.Agent}, http.MethodPost, backends.ProbePath, bytes.NewReader(request))
	if err == nil {
		err = json.Unmarshal(body, &reply)
	}
	if err != nil {
		reply.Error = fmt.Sprintf("agent %s: %v", p.Agent, err)
	}
	return reply
}
