package fleetusage

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/backends"
	"github.com/rhumb-lb/rhumb/internal/wakeup"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// providersEvery is how often the state of providers is read.
const providersEvery = 5 * time.Second

// Backends returns each agent's backends, and the fields that any agent's clients send.
func (c *Collector) Backends(ctx context.Context, f usage.Filter) backends.List {
	replies, warnings := query[backends.List](ctx, c, backends.Path, f)
	all := backends.List{Backends: []backends.Backend{}, Warnings: warnings}
	for _, r := range replies {
		for _, b := range r.body.Backends {
			b.Region, b.Agent = string(r.from.Region), r.from.Name
			all.Backends = append(all.Backends, b)
		}
		all.Fields = append(all.Fields, r.body.Fields...)
	}
	slices.SortStableFunc(all.Backends, backends.Compare)
	slices.Sort(all.Fields)
	all.Fields = slices.Compact(all.Fields)
	return all
}

// WatchProviders passes the fleet's providers to update until ctx is canceled.
func (c *Collector) WatchProviders(ctx context.Context, update func(*[]backends.Backend)) error {
	for wakeup.Sleep(ctx, providersEvery) {
		update(new(c.Backends(ctx, usage.Filter{Limit: 1, Minutes: 1}).Providers()))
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
