package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/internal/spillfeed"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// spill sends each region the bound host names, its spillover targets and its autoscaling figures, as far as they are
// due, every [director.SpillEvery] and whenever changed is signaled.
func (n *Node) spill(ctx context.Context, changed <-chan struct{}) error {
	tick := wakeup.NewTicker(director.SpillEvery)
	defer tick.Stop()
	var headroom director.Headroom
	var hostsSent time.Time
	feeds := map[core.RegionID]*spillfeed.Feed{}
	for {
		w := n.loop.state.Load()
		hostsSent = n.publishBoundHosts(w, hostsSent)
		var diverted director.Diversion
		n.loop.withRecover(func() {
			diverted = director.Diverted(w.table, w.inputs)
			headroom.Observe(w.table, w.inputs)
			n.loop.metrics.risks.set(w.table, n.peaks.figures().risks)
		})
		maps.DeleteFunc(feeds, func(id core.RegionID, _ *spillfeed.Feed) bool { return w.table.Place(id) == nil })
		for _, p := range w.table.Regions {
			if feeds[p.ID] == nil {
				feeds[p.ID] = spillfeed.New(p.ID)
			}
			rows := n.spillRows(w, p.ID, diverted, &headroom)
			n.sendRows(feeds[p.ID].Due(n.opts.Now(), rows, w.table, w.inputs.Snapshot))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-tick.C:
		}
	}
}

// spillRows returns a region's rows. Agents derive those of followers from their leaders'.
func (n *Node) spillRows(w *routingState, region core.RegionID, diverted director.Diversion, headroom *director.Headroom) []core.SpillRow {
	rows := director.SpillRows(w.table, w.latency, region)
	rows = slices.DeleteFunc(rows, func(r core.SpillRow) bool { return w.view.Shares(r.Model) || !w.exists(r.Model) })
	w.table.SetRehome(rows, n.opts.Now())
	diverted.Fill(rows)
	headroom.Fill(rows)
	return rows
}

func (n *Node) sendRows(rows []core.SpillRow) {
	for _, row := range rows {
		payload, err := wire.EncodeSpillRow(&row)
		if err == nil {
			err = n.gossip.Publish(gossip.Record{
				Kind: wire.Kind_SPILL, Key: string(row.Source) + "/" + string(row.Model), Payload: payload,
				Audience: gossip.Audience{Role: gossip.RoleAgent, Region: row.Source},
			})
		}
		if err != nil {
			n.log.Error("failed to send spillover targets", "region", row.Source, "model", row.Model, "error", err)
			continue
		}
		n.loop.metrics.spilling.Inc()
	}
}
