package engine

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestRegionsThatRecoverTogetherDoNotExchangeRequests(t *testing.T) {
	d := parse(t, `
for: 60s
warm: 5s
world:
  regions:
    - {name: eu, at: aws/eu-west-1}
    - {name: us, at: aws/us-east-1}
clients: {places: [{at: IE}, {at: US}], prefixes: 200}
load: [{rate: 12}]
timeline:
  - {at: 10s, do: fail, region: eu, share: 1, for: 20s}
  - {at: 10s, do: fail, region: us, share: 1, for: 20s}
`)
	var w *World
	forwarded := map[core.RegionID]int{}
	r, err := Watch(t.Context(), d, &Rhumb{}, Observer{
		Begin: func(x *World) { w = x },
		Spilled: func(s Spill) func() {
			if w.Now() > 30*time.Second {
				forwarded[s.Source]++
			}
			return func() {}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	// Each region gets about 120 requests while it recovers.
	if exchanged := min(forwarded["eu"], forwarded["us"]); exchanged > 12 || failed(r, 31, 60) > 0 {
		t.Errorf("forwarded %v after the repair, and %d requests failed; want one region to forward few, and no failure", forwarded, failed(r, 31, 60))
	}
}
