// Largefleet serves the dashboard for a simulated incident in a fleet of 100 regions, because 100 real agents are too
// much for a small machine. The agents' statuses and the usage are made up. The plan, findings, events, history and
// What if results come from the director's own code.
//
// Usage:
//
//	go run ./director/internal/dashboard/largefleet 127.0.0.1:8088
package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/internal/dashboard"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admin"
)

func main() {
	if err := run(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	if len(os.Args) != 2 {
		return errors.New("usage: largefleet IP:PORT")
	}
	f, err := simulate(time.Now())
	if err != nil {
		return err
	}
	o := f.overview(ctx)
	var feed *dashboard.Feed
	feed = dashboard.NewFeed(func() any {
		time.AfterFunc(time.Second, feed.Expire) // the page marks its data as stale unless the overview is sent again
		return o
	})

	m := admin.NewMux(prometheus.NewRegistry(), func() error { return nil }, slog.New(slog.DiscardHandler))
	dashboard.Mount(m)
	m.HandleHTTP("GET /api/v1/stream", feed.Stream(m.Allows))
	get := func(path string, respond func(region regions.ID, model regions.ModelName) any) {
		m.Handle("GET /api/v1/"+path, func(r *http.Request) (any, error) {
			return respond(regions.ID(r.FormValue("region")), regions.ModelName(r.FormValue("model"))), nil
		})
	}
	get("overview", func(regions.ID, regions.ModelName) any { return o })
	get("events", func(id regions.ID, _ regions.ModelName) any { return f.events.Events(string(id)) })
	get("history", func(id regions.ID, model regions.ModelName) any { return f.recorder.History(id, model, f.now) })
	get("whatif", func(id regions.ID, _ regions.ModelName) any { return overview.WhatIf(&f.in, f.now, id) })
	get("explain", func(_ regions.ID, model regions.ModelName) any { return f.explainLondon(model) })
	get("usage", func(regions.ID, regions.ModelName) any { return usage() })
	get("limits", func(regions.ID, regions.ModelName) any { return map[string]any{"keys": []any{}} })
	get("activity", func(regions.ID, regions.ModelName) any { return map[string]any{"causes": []any{}} })
	get("verdicts", func(id regions.ID, _ regions.ModelName) any { return pods(id) })
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", os.Args[1])
	if err != nil {
		return err
	}
	return m.Serve(ctx, listener)
}

func (f *fleet) overview(ctx context.Context) *adminapi.Overview {
	o := &adminapi.Overview{
		Director: "ns1", Zone: "inference.test", Time: f.now, Planned: f.now, Resilience: overview.Resilience(ctx, &f.in, f.now),
	}
	for _, r := range f.in.Snapshot.Regions() {
		v, endpoint := f.table.Place(r.ID).Verdict, r.Endpoints[0]
		region := adminapi.Region{
			ID: string(r.ID), Lat: float64(r.Location.Lat) / 1e6, Lon: float64(r.Location.Lon) / 1e6, State: v.State.String(), Reason: v.Reason,
			Heard: "gossip", StatusAge: float64(f.now.Sub(r.Heard).Milliseconds()),
			Addresses: []adminapi.Address{{Endpoint: endpoint.URL(), Address: endpoint.Addrs[0].String(), State: "up"}},
		}
		if v.State == director.Lost {
			region.Heard = "not"
		}
		for _, m := range r.Models {
			region.Models = append(region.Models, adminapi.Model{
				Name: string(m.Name), Pods: m.Pods.Taking(), States: adminapi.PodCounts{Ready: m.Pods.Taking()}, Slots: float64(m.Slots) / 1000,
				InFlight: m.InFlight, Queued: m.Queued, Wait: float64(m.Wait) / 1000, TTFT: float64(m.TTFT) / 1000, KV: new(float64(m.KV) / 1000),
			})
		}
		o.Regions = append(o.Regions, region)
	}
	for _, x := range f.in.Overrides {
		o.Overrides = append(o.Overrides, adminapi.ActiveOverride{
			Action: string(x.Do), Region: string(x.Region), Description: x.String(), Owner: x.Owner, Reason: x.Reason, Expires: x.Expires,
		})
	}
	f.recorder.Annotate(o.Regions, f.in.Snapshot, f.now)
	o.Models = overview.Traffic(f.table, &f.in, o.Regions)
	o.Attention = overview.Attention(o, f.table, f.in.Cells, nil)
	return o
}

// explainLondon returns the decision for a client in London.
func (f *fleet) explainLondon(model regions.ModelName) adminapi.Explanation {
	client := regions.Client{Unit: netip.MustParsePrefix("81.2.69.0/24"), Cell: "GB"}
	e, _ := director.Explain(f.table, model, client)
	out := adminapi.Explanation{ID: e.Decision.ID, Unit: client.Unit.String(), Cell: string(client.Cell), Planned: f.now, Shares: map[string]int{}}
	for _, c := range e.Decision.Candidates {
		have := e.Supply[c.Region]
		out.Shares[string(c.Region)] = e.Shares[c.Region]
		out.Candidates = append(out.Candidates, adminapi.Candidate{
			Region: string(c.Region), State: c.State.String(), Reason: c.Reason, RTT: float64(c.RTT) / 1000, By: "map",
			Wait: float64(c.Wait) / 1000, Load: float64(have.Load) / 1000, Slots: float64(have.Capacity) / 1000,
		})
	}
	return out
}

// usage returns a report with more rows, and larger numbers, than fit on the page.
func usage() (out adminapi.Usage) {
	for key := range 30 {
		for i, model := range models {
			n := int64(9_000_000 / (key + 1) / (i + 1))
			out.Rows = append(out.Rows, adminapi.UsageRow{
				Key: fmt.Sprintf("customer-team-%d", key+1), Model: string(model), Requests: n, Input: 1234 * n, Cached: 567 * n, Output: 321 * n,
			})
		}
	}
	return out
}

// pods returns more pods than fit on the page.
func pods(region regions.ID) (out adminapi.Verdicts) {
	for i := range 60 {
		out.Pods = append(out.Pods, adminapi.Pod{
			Region: string(region), ID: fmt.Sprintf("vllm-7d9c5b6f48-%05d", i), Model: string(models[i%len(models)]), Engine: "vllm",
			Verdict: "full", InFlight: 64, Slots: 64, KV: new(0.9), Served: 1_234_567,
		})
	}
	return out
}
