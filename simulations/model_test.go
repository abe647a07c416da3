package simulations

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestTraceKeepsItsRateUnlessOneIsStated(t *testing.T) {
	for text, want := range map[string]string{
		"for: 1m":             "0 0",
		"load: [{peak: 2}]":   "0 0",
		"load: [{fill: 0.5}]": "0 500",
		"load: [{rate: 7}]":   "7 0",
		"load: [{rate: 7}]\nrecorded: {peaks: [{model: llama, rate: 7}]}": "0 0",
		"load: [{rate: 9}]\nrecorded: {peaks: [{model: llama, rate: 7}]}": "9 0",
	} {
		d, err := ParseWithTrace("d", []byte(text), "t.csv")
		if err != nil {
			t.Fatal(err)
		}
		if l := d.Load[0]; fmt.Sprint(l.Rate, int(l.Fill)) != want || l.Trace != "t.csv" {
			t.Errorf("%s: got %+v, want rate and fill %s", text, l, want)
		}
	}
}

func TestALargeModelDoesNotHideASmallOne(t *testing.T) {
	d, err := Parse("d", []byte(`
world: {regions: [{name: eu, at: IE, models: [{name: large}, {name: small}]}]}
want: [{ttft_p99: <2s}, {model: large, ttft_p99: <2s}, {model: small, ttft_p99: <2s}]`))
	if err != nil {
		t.Fatal(err)
	}
	r := NewRecorder(d, []core.RegionID{"eu"})
	for range 200 {
		r.Request(Request{Arrived: time.Minute, First: time.Second, Model: "large"})
	}
	r.Request(Request{Arrived: time.Minute, First: time.Minute, Model: "small"})
	if checks := r.Result("", false).Checks; !checks[0].Held || !checks[1].Held || checks[2].Held {
		t.Errorf("got %+v", checks)
	}
}
