package retry

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
)

func TestFutileRetryInSomeRegionsDoesNotStopOthers(t *testing.T) {
	retryOf := func(req regions.Request) futileRetry {
		p := Policy{Search: &place.Search{Request: &req}}
		return p.futilityKey(budget.Failed)
	}
	now := time.Unix(0, 0)
	for _, confined := range []regions.Request{{Residency: "eu"}, {Only: []regions.ID{"paris"}}} {
		var f Futility
		f.record(now, retryOf(confined))
		if f.none(now, retryOf(confined)) {
			t.Errorf("%+v: its own futile retry was forgotten", confined)
		}
		if !f.none(now, retryOf(regions.Request{})) {
			t.Errorf("%+v: its futile retry stops a request that may use every region", confined)
		}
	}
}
