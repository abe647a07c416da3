package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/drills"
)

// connectDrill has 20 clients near the region eu. Its verbs are world.resume and the timeline.
const connectDrill = `
for: 50s
warm: 5s
world:
  resume: %v
  regions:
    - {name: eu, at: aws/eu-west-1}
    - {name: us, at: aws/us-east-1}
    - {name: ap, at: aws/ap-northeast-1}
clients: {places: [{at: IE}], prefixes: 20, sdk: {by: connect, retries: 0}}
load: [{rate: 8, streams: 0.7}]
timeline: [%s]
`

func TestConnectLosesNoRequest(t *testing.T) {
	const loseDirectors = "{at: 19s, do: lose-director, director: ns1}, {at: 19s, do: lose-director, director: ns2}, " +
		"{at: 19s, do: lose-director, director: ns3}, "
	for name, timeline := range map[string]string{
		"killed":            "{at: 20s, do: lose-region, region: eu}",
		"silent":            "{at: 20s, do: hide-region, region: eu}",
		"two in turn":       "{at: 20s, do: lose-region, region: eu}, {at: 22s, do: hide-region, region: us}",
		"without directors": loseDirectors + "{at: 20s, do: lose-region, region: eu}",
	} {
		r := run(t, parse(t, fmt.Sprintf(connectDrill, true, timeline)), &Rhumb{})
		if got := r.Totals; got.Errors > 0 || got.Cut > 0 || got.Resumed < 10 || servedBy(r, "eu", 21, 50) > 0 {
			t.Errorf("%s: got %+v, want resumed streams and no failure", name, got)
		}
	}
}

func TestConnectUsesADrainedRegionLast(t *testing.T) {
	const drainUS, drainAP = "{at: 8s, do: drain, region: us}, ", "{at: 8s, do: drain, region: ap}, "
	for name, c := range map[string]struct {
		timeline     string
		unused, used core.RegionID
	}{
		"another is in service": {drainUS + "{at: 20s, do: lose-region, region: eu}", "us", "ap"},
		"the other is killed":   {drainUS + drainAP + "{at: 20s, do: lose-region, region: eu}", "ap", "us"},
		"the other is silent":   {drainUS + drainAP + "{at: 20s, do: hide-region, region: eu}", "ap", "us"},
		"the other has no pod":  {drainUS + drainAP + "{at: 20s, do: crash, region: eu}", "ap", "us"},
		"all are drained":       {drainUS + drainAP + "{at: 8s, do: drain, region: eu}", "us", "eu"},
	} {
		d := parse(t, fmt.Sprintf(connectDrill, true, c.timeline))
		// The plan counts a lost region's load twice for a moment, and would let the clients of us overflow.
		d.World.Regions[1].Models[0].Pods *= 2
		d.Clients.SDK.First = 2 * time.Minute // a region without pods refuses only when its queue times out
		r := run(t, d, &Rhumb{})
		if r.Totals.Errors > 0 || servedBy(r, c.unused, 21, 50) > 0 || servedBy(r, c.used, 21, 50) == 0 {
			t.Errorf("%s: got %+v, want %s to serve every later request", name, r.Totals, c.used)
		}
	}
}

func TestConnectWaitsForASilentRegion(t *testing.T) {
	r := run(t, parse(t, fmt.Sprintf(connectDrill, true, "{at: 20s, do: hide-region, region: eu}")), &Rhumb{})
	if got := time.Duration(r.Seconds[20].P50) * time.Millisecond; got < silenceLimit {
		t.Errorf("requests just after the fault had their first byte after %v, want at least %v", got, silenceLimit)
	}
}

func TestConnectCutsStreamsThatCannotResume(t *testing.T) {
	got := run(t, parse(t, fmt.Sprintf(connectDrill, false, "{at: 20s, do: lose-region, region: eu}")), &Rhumb{}).Totals
	if got.Cut < 10 || got.Errors != got.Cut || got.Resumed > 0 {
		t.Errorf("got %+v, want the started streams to be cut and all other requests retried", got)
	}
}

func TestContinuationReadsDeliveredTokens(t *testing.T) {
	q := &request{work: work{prompt: 100, answer: 50}, relay: &relay{delivered: 20}}
	if got := q.remaining(); got.prompt != 120 || got.answer != 30 {
		t.Errorf("got %+v, want a prompt of 120 tokens and an answer of 30", got)
	}
}

func TestRegionLossWithConnect(t *testing.T) {
	d, err := drills.Load("region-loss")
	if err != nil {
		t.Fatal(err)
	}
	// A proxy renews its route only after a request, so each needs several to notice the region's return.
	d.Clients.Prefixes = 500
	r := run(t, d, &Rhumb{Connect: true})
	if r.Totals.Errors > 0 || r.Totals.Cut > 0 || r.Verdict(d) != simulations.Held {
		t.Errorf("got %+v and %+v, want no failed or cut request", r.Totals, r.Checks)
	}
}
