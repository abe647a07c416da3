package place_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
)

// unlabelled is a Spiller whose one region takes only unrestricted requests, once it is open.
type unlabelled struct {
	placetest.NoTargets
	open bool
}

func (u *unlabelled) Spill(_ time.Time, req core.Query, _ bool) (place.SpillLease, bool) {
	return region("us"), u.open && req.Residency == "" && len(req.AllowedRegions) == 0
}

func TestRestrictedRequestDoesNotKeepOthersFromSpillingOver(t *testing.T) {
	for _, first := range []core.Query{{Request: core.Request{Model: llama, Residency: "eu"}}, {Request: core.Request{Model: llama, Key: "bound", AllowedRegions: []core.RegionID{"eu"}}}} {
		peer := new(unlabelled)
		places := &place.Places{Pool: podsOf(1, "a"), Spill: peer, SpilledIn: new(place.SpilledIn)}
		places.Pool.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
		queues := admit.NewQueues(admit.DefaultOptions())
		var last *place.Search
		for i, req := range []core.Query{first, {Request: core.Request{Model: llama, Key: first.Key}}} {
			last = &place.Search{Places: places, Query: &req}
			if _, err := queues.Offer(at(i), admit.NewEntry(&req), at(i), last.Try, func(time.Time, error) {}); err != nil {
				t.Fatal(err)
			}
		}
		peer.open = true
		queues.Poll(at(2000), llama, core.ForSlot)
		if to, _ := last.Found(); to.Region == nil || queues.Waiting()[llama] != 1 {
			t.Errorf("behind %+v, a request went to %s", first, to)
		}
	}
}
