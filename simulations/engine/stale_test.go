package engine

import (
	"context"
	"fmt"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

// TestClientsThatCacheDNSForever has a quarter of the clients cache their first answer forever.
// When a surge fills their region, DNS alone must move other clients away and end the overload
// within two control loop delays.
func TestClientsThatCacheDNSForever(t *testing.T) {
	t.Parallel()
	for seed := range slowtest.Seeds(3) {
		r, err := Watch(context.Background(), parse(t, fmt.Sprintf(`
seed: %d
for: 4m
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 6, slots: 24}]}
    - {name: ap, at: aws/ap-northeast-1, models: [{name: llama, pods: 6, slots: 24}]}
clients:
  places: [{at: GB, weight: 6}, {at: US, weight: 6}, {at: JP, weight: 6}]
  resolvers:
    - {kind: isp, share: 75%%}
    - {kind: ignoring, share: 25%%, floor: 1h}
load: [{fill: 0.4}]
timeline: [{at: 60s, do: surge, near: GB, by: 3}]
want: [{from: 110s, errors: 0, overshoot: <=110%%}]
`, seed+1)), &Rhumb{Alone: true}, Observer{})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range r.Checks {
			if !c.Held {
				t.Errorf("seed %d: %s is %.3g", seed+1, c.What, c.Value)
			}
		}
	}
}
