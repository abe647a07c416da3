package engine

import (
	"fmt"
	"testing"
)

const crashesDrill = `
for: 90s
warm: 10s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 2, slots: 32}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 32}]}
clients: {places: [{at: IE}], prefixes: 200, sdk: {retries: 0}}
load: [{rate: 4, streams: 0.5, answer: {sigma: 0.3}}]
timeline: [%s]
`

func TestCrashLoopLosesItsClients(t *testing.T) {
	r := run(t, parse(t, fmt.Sprintf(crashesDrill, "{at: 20s, do: crash-loop, region: eu, every: 15s}")), &Rhumb{})
	// Clients that keep their connections do not ask DNS again.
	if served, all := servedBy(r, "eu", 60, 90), asked(r, 60, 90); 4*served > all {
		t.Errorf("after its third crash, the region served %d of %d requests", served, all)
	}
}

func TestRegionWhosePodsDieInTurnLosesNoRequest(t *testing.T) {
	for _, second := range []string{"20050ms", "20300ms", "21500ms", "24s"} {
		timeline := "{at: 20s, do: crash, region: eu, pods: 1}, {at: " + second + ", do: crash, region: eu}"
		if got := run(t, parse(t, fmt.Sprintf(crashesDrill, timeline)), &Rhumb{}).Totals; got.Errors > 0 || got.Cut > 0 {
			t.Errorf("the second pod dies at %s: %+v", second, got)
		}
	}
}
