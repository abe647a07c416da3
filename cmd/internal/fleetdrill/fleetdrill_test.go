package fleetdrill

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/regions/usage"
	"github.com/rhumb-lb/rhumb/simulations"
)

func write(t *testing.T, f *Fleet, warnings ...string) *simulations.Drill {
	t.Helper()
	text, got, err := Write(f)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.EqualFunc(got, warnings, strings.Contains) {
		t.Errorf("got warnings %q, want %q", got, warnings)
	}
	d, err := simulations.Parse("any-name.yaml", text)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// history returns samples of the given loads, 10 s apart.
func history(loads ...float32) (h adminapi.History) {
	for i, load := range loads {
		h.Points = append(h.Points, adminapi.Point{Time: time.Unix(int64(10*i), 0), InFlight: load})
	}
	return h
}

func TestFleet(t *testing.T) {
	const model = `org/llama: "70b" #1`
	models := func(pods int) []adminapi.Model {
		return []adminapi.Model{{Name: model, Pods: pods, Slots: float64(10 * pods)}, {Name: "alias", Pods: pods, Slots: float64(10 * pods)}}
	}
	request := func(input int64, streamed bool) usage.Request {
		return usage.Request{Streamed: streamed, Record: usage.Record{
			Outcome: usage.Served, Took: usage.Duration(500 * time.Millisecond), Tokens: usage.Tokens{Input: input, Output: 100},
		}}
	}
	d := write(t, &Fleet{
		TTL:     10 * time.Second,
		Members: []adminapi.Member{{Role: "agent", Region: "eu", State: "alive"}, {Role: "agent", Region: "eu", State: "alive"}, {Role: "agent", Region: "eu", State: "left"}},
		Overview: adminapi.Overview{
			Regions: []adminapi.Region{
				{ID: "ap", State: "draining", Share: 0.5, Models: models(2)},
				{ID: "eu", State: "ready", Lat: 53.35, Lon: -6.26, Share: 0.2, Models: models(4)},
				{ID: "sa", State: "ready", Models: models(0)},
				{ID: "us", State: "ready", Share: 0.3, Models: models(4)},
			},
			Models: []adminapi.Traffic{{Model: "alias"}, {Model: model, Rate: 8, Flows: []adminapi.Flow{
				{Cell: "NO", Region: "eu", Share: 0.5}, {Cell: "NO", Region: "us", Share: 0.25}, {Cell: "office", Lat: 1, Lon: 2, Share: 0.25},
			}}},
		},
		Histories: map[string][]adminapi.History{model: {history(0, 30, 30, 30, 30, 30, 30, 0, 50), history(10, 10, 10, 10, 10, 10, 10, 0, 10)}},
		Requests:  map[string][]usage.Request{model: slices.Repeat([]usage.Request{request(100, true), request(400, false)}, 5)},
	}, "model alias is left out", "region sa is left out")

	eu, l := d.World.Regions[1], d.Load[0]
	for _, test := range [][2]any{
		{[]any{len(d.World.Regions), d.World.Regions[0].Drained, d.World.TTL}, []any{3, true, 10 * time.Second}},
		{eu, simulations.Region{Name: "eu", At: "53.35,-6.26", Agents: 2, Models: []simulations.Model{{Name: model, Pods: 4, Slots: 10, GPU: "h100-8b"}}}},
		{d.Clients.Places, []simulations.Place{{At: "NO", Weight: 750}, {At: "1.00,2.00", Weight: 250}}},
		{[]any{len(d.Load), int(l.Fill), int(l.Streams)}, []any{1, 400, 500}},
		{[]simulations.Lengths{l.Prompt, l.Answer}, []simulations.Lengths{{Median: 200, Sigma: 0.69}, {Median: 100}}},
		{string(d.Timeline[0].Do) + " " + string(d.Timeline[0].Region), "lose-region us"},
	} {
		if !reflect.DeepEqual(test[0], test[1]) {
			t.Errorf("got  %+v\nwant %+v", test[0], test[1])
		}
	}
}

func TestIdleMachine(t *testing.T) {
	f := &Fleet{Overview: adminapi.Overview{
		Standalone: true, Models: []adminapi.Traffic{{Model: "m"}},
		Regions: []adminapi.Region{{ID: "local", State: "ready", Models: []adminapi.Model{{Name: "m", Pods: 2, Slots: 8}}}},
	}}
	if d := write(t, f, "fills half of the slots of m"); d.Load[0].Fill != 500 || d.Timeline[0].Do != "crash" {
		t.Errorf("got %+v and %+v", d.Load, d.Timeline)
	}
	f.Overview.Regions[0].Models[0].Pods = 0
	if _, _, err := Write(f); err == nil || !strings.Contains(err.Error(), "nothing to drill") {
		t.Errorf("without pods: got %v", err)
	}
}
