package main

import (
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/director/internal/overview"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
)

const (
	size     = 100
	podSlots = 16
	// step is the time between two statuses of an agent.
	step = 10 * time.Second
)

// Every region has the first model, every second region the second, and every third region the third.
var models = []regions.ModelName{"llama", "mistral", "qwen3-coder-480b"}

// fleet is the state of a director that watches the simulated regions.
type fleet struct {
	now      time.Time
	reports  []regions.Report
	in       director.Inputs
	table    *director.Table
	recorder overview.Recorder
	events   overview.Log
}

// simulate returns a fleet after an hour of traffic. In the last minute, two regions were lost and one was drained. A
// fourth lost most of its pods so recently that its clients have not moved yet.
func simulate(end time.Time) (*fleet, error) {
	f := &fleet{now: end.Add(-time.Hour)}
	if err := f.addRegions(); err != nil {
		return nil, err
	}
	f.plan()
	for f.now.Before(end.Add(-6 * step)) {
		f.advance()
	}
	for _, country := range []regions.CellID{"GB", "BR"} {
		f.in.Probes = append(f.in.Probes, director.Probe{Region: f.serving(country), Failed: 9, Ever: true})
	}
	f.in.Overrides = []override.Override{{
		Do: override.Drain, Region: f.serving("JP"), Owner: "operator", Reason: "kernel upgrade", At: override.Next(f.now, 0), Expires: end.Add(time.Hour),
	}}
	f.advance()
	f.plan()
	for f.now.Before(end.Add(-step)) {
		f.advance()
	}
	shrunk := f.serving("US")
	status := f.reports[slices.IndexFunc(f.reports, func(r regions.Report) bool { return r.Status.Region == shrunk })].Status
	status.Models[0].Pods.Ready, status.Models[0].Slots = 1, regions.Slots(podSlots)
	status.Spills = []regions.Spill{{Model: models[0], To: f.serving("MX"), InFlight: 6}}
	f.advance()
	f.plan()
	return f, nil
}

// addRegions adds lightly loaded regions at the locations of real cloud regions, and clients in every country.
func (f *fleet) addRegions() error {
	clouds, err := places.Clouds()
	if err != nil {
		return err
	}
	for i := range size {
		place := clouds[i*len(clouds)/size]
		id, pods := regions.ID(strings.ReplaceAll(place.Code, "/", "-")), 4+i%5
		status := &regions.Status{
			Agent: regions.AgentID(id + "/a"), Region: id, Epoch: 1, Location: place.Location,
			Endpoints: []regions.Endpoint{{Scheme: "https", Host: string(id) + ".inference.test", Port: 443, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)})}}},
		}
		for m, name := range models {
			if i%(m+1) == 0 {
				status.Models = append(status.Models, regions.ModelStatus{
					Name: name, Pods: regions.PodCounts{Ready: uint16(pods)}, Slots: regions.Slots(pods * podSlots), InFlight: uint32(pods * podSlots / 4), HasKV: true,
				})
			}
		}
		f.reports = append(f.reports, regions.Report{Status: status, Heard: f.now})
	}
	f.in = director.Inputs{TTL: 20 * time.Second, Snapshot: regions.NewSnapshot(f.reports)}
	if f.in.Cells, err = geo.Countries(); err != nil {
		return err
	}
	f.in.Latency = latency.Estimates(f.in.Cells, latency.Places(f.in.Snapshot), nil)
	requests := map[regions.CellID]int64{}
	for _, c := range f.in.Cells {
		requests[c.ID] = int64(math.Sqrt(float64(c.Weight)))
	}
	requests["US"] *= 8
	f.in.Demand.Cells = map[regions.ModelName]map[regions.CellID]int64{}
	for _, name := range models {
		f.in.Demand.Cells[name] = requests
	}
	return nil
}

// serving returns the region that the plan gives to a country's clients.
func (f *fleet) serving(country regions.CellID) regions.ID {
	split, _ := f.table.Split(models[0], country)
	return f.table.Regions[split.Ranked[0]].ID
}

// plan makes a new plan and logs the changes since the previous one.
func (f *fleet) plan() {
	before := f.in.Verdicts
	f.in.Verdicts = director.Judge(f.in, f.now)
	f.table, _ = director.Plan(f.in, f.now)
	change := mind.Change{Table: f.table, Inputs: f.in}
	for i, v := range f.in.Verdicts {
		if before == nil {
			change.Verdicts = append(change.Verdicts, mind.VerdictChange{Verdict: v})
		} else if before[i].State != v.State {
			change.Verdicts = append(change.Verdicts, mind.VerdictChange{Verdict: v, Before: before[i].State})
		}
	}
	f.events.Planned(&change)
}

// advance moves the clock by one step. Each region that is not lost reports its planned load, with some variation.
func (f *fleet) advance() {
	f.now = f.now.Add(step)
	for i := range f.reports {
		r := &f.reports[i]
		if slices.ContainsFunc(f.in.Probes, func(p director.Probe) bool { return p.Region == r.Status.Region }) {
			continue
		}
		r.Heard = f.now
		at := slices.IndexFunc(f.table.Regions, func(p director.Place) bool { return p.ID == r.Status.Region })
		wave := 0.9 + 0.1*math.Sin(float64(i)+time.Since(f.now).Minutes()/3)
		for j := range r.Status.Models {
			m := &r.Status.Models[j]
			load, slots := uint32(wave*float64(f.table.Services[m.Name].Supply[at].Planned)/1000), uint32(m.Slots/1000)
			m.InFlight = min(load, slots)
			m.Queued, m.Arrivals = load-m.InFlight, m.Arrivals+uint64(load)
			m.Wait, m.TTFT = regions.MicrosOf(step*time.Duration(m.Queued)/time.Duration(slots)), regions.Micros(150_000+2000*m.InFlight)
			m.KV = regions.Permille(900 * m.InFlight / slots)
		}
	}
	f.in.Snapshot = regions.NewSnapshot(f.reports)
	f.recorder.Sample(f.in.Snapshot, f.now)
}
