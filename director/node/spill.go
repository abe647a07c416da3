package node

import (
	"context"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// spill sends each region the bound host names, its spillover targets and its autoscaling figures, every
// [director.SpillEvery] and whenever changed is signaled.
func (n *Node) spill(ctx context.Context, changed <-chan struct{}) error {
	tick := time.NewTicker(director.SpillEvery)
	defer tick.Stop()
	var headroom director.Headroom
	var hostsSent time.Time
	for {
		w := n.loop.state.Load()
		hostsSent = n.publishBoundHosts(w, hostsSent)
		var diverted director.Diversion
		n.loop.withRecover(func() {
			diverted = director.Diverted(w.table, w.inputs)
			headroom.Observe(w.table, w.inputs)
			n.loop.metrics.shortfall.set(w.table, &headroom)
		})
		for _, p := range w.table.Regions {
			n.spillTo(w, p.ID, diverted, &headroom)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

func (n *Node) spillTo(w *routingState, region regions.ID, diverted director.Diversion, headroom *director.Headroom) {
	rows := director.SpillRows(w.table, w.latency, region)
	w.table.SetRehome(rows, n.opts.Now())
	diverted.Fill(rows)
	headroom.Fill(rows)
	for _, row := range rows {
		payload, err := wire.EncodeSpillRow(&row)
		if err == nil {
			err = n.gossip.Publish(gossip.Record{
				Kind: wire.Kind_SPILL, Key: string(region) + "/" + string(row.Model), Payload: payload,
				Audience: gossip.Audience{Role: gossip.RoleAgent, Region: region},
			})
		}
		if err != nil {
			n.log.Error("failed to send spillover targets", "region", region, "model", row.Model, "error", err)
			continue
		}
		n.loop.metrics.spilling.Inc()
	}
}
