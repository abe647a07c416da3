package engine

import (
	"cmp"
	"testing"
	"time"
)

// TestExplorationFindsNearestRegion tests RTT exploration. Estimates put Taiwan 8 ms closer to jp
// than to sg, and one network in 64 is sent to sg to measure it. If sg is really 15 ms closer,
// all of Taiwan must move within minutes. Otherwise those networks must return, at a cost of at
// most one request in 200.
func TestExplorationFindsNearestRegion(t *testing.T) {
	t.Parallel()
	for name, truth := range map[string]time.Duration{"a cable": 40 * time.Millisecond, "as by the map": 0} {
		t.Run(name, func(t *testing.T) {
			d := parse(t, `
seed: 3
for: 12m
warm: 60s
world:
  regions:
    - {name: sg, at: aws/ap-southeast-1, models: [{name: llama, pods: 24, slots: 24}]}
    - {name: jp, at: aws/ap-northeast-1, models: [{name: llama, pods: 24, slots: 24}]}
clients:
  places: [{at: TW}]
  prefixes: 512
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 10s}
load: [{fill: 0.25}]
`)
			entries := entriesBySecond(t, d, func(w *World) {
				for cell := range w.net.Clients {
					w.net.Clients[cell][w.byName["sg"].index] = cmp.Or(truth, w.net.Clients[cell][w.byName["sg"].index])
				}
			})
			minutes := make([]struct{ sg, all int }, 12)
			for i := range minutes {
				sum := sumEntries(entries, 60*i, 60*(i+1))
				minutes[i].sg, minutes[i].all = sum[0], sum[0]+sum[1]
			}
			t.Logf("sg and total requests by minute: %v", minutes)
			sg, all := 0, 0
			for i, m := range minutes {
				sg, all = sg+m.sg, all+m.all
				if follows := m.sg == m.all; i >= 6 && (follows != (truth > 0) || !follows && m.sg > 0) {
					t.Errorf("in minute %d %d of %d requests come to sg", i, m.sg, m.all)
				}
			}
			if truth == 0 && (sg == 0 || sg > all/200) {
				t.Errorf("%d of %d requests were exploration traffic to sg", sg, all)
			}
		})
	}
}
