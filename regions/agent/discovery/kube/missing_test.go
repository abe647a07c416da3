package kube

import (
	"strings"
	"testing"

	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

func TestStatusSaysWhyPodsAreMissing(t *testing.T) {
	options := DefaultOptions("triton")
	options.Models = models
	source, err := New(options)
	if err != nil {
		t.Fatal(err)
	}
	log := diagnostics.Attach(nil, "")
	source.Journal.Report(log, discovery.NewMetrics(nil))
	r := &run{Source: source, target: service{&client{namespace: "models"}, "triton"}}
	working := slice("s", v4, testEndpoint("a", "10.0.0.1"))
	unclear := working.DeepCopy()
	unclear.Ports = []discoveryv1.EndpointPort{port("a", 80), port("b", 81)}
	for i, step := range []struct {
		slice *discoveryv1.EndpointSlice
		want  string
	}{
		{nil, "Service models/triton: it was not found"},
		{slice("s", v4), "selects no pod"},
		{unclear, `only "a", "b"`},
		{working, "no problem"},
		{slice("s", v4), "no problem"}, // scaled to zero
		{nil, "not found"},
	} {
		r.slices = nil
		if step.slice != nil {
			r.slices = map[string]*discoveryv1.EndpointSlice{"s": step.slice}
		}
		r.pods()
		got := "no problem"
		for _, p := range diagnostics.Of(log).Problems {
			got = p.Cause
		}
		if !strings.Contains(got, step.want) {
			t.Errorf("step %d: got %q, want %q", i, got, step.want)
		}
	}
}
