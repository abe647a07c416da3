package engine

import (
	"context"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestAnswersAvoidLostRegions checks that within three seconds of losing most of the fleet, no new
// answer puts a lost region first.
func TestAnswersAvoidLostRegions(t *testing.T) {
	t.Parallel()
	const at, within = 20 * time.Second, 3 * time.Second
	for _, c := range []struct {
		name, world, timeline string
		lost                  map[core.RegionID]bool
	}{
		{
			"two of three die", `
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: ap, at: aws/ap-northeast-1, models: [{name: llama, pods: 4, slots: 16}]}`, `
  - {at: 20s, do: lose-region, region: eu}
  - {at: 20s, do: lose-region, region: us}`, map[core.RegionID]bool{"eu": true, "us": true},
		},
		{
			"two of three vanish", `
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 4, slots: 16}]}
    - {name: ap, at: aws/ap-northeast-1, models: [{name: llama, pods: 4, slots: 16}]}`, `
  - {at: 20s, do: hide-region, region: eu}
  - {at: 20s, do: hide-region, region: us}`, map[core.RegionID]bool{"eu": true, "us": true},
		},
		{
			"the larger of two", `
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 7, slots: 16}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 3, slots: 16}]}`, `
  - {at: 20s, do: hide-region, region: eu}`, map[core.RegionID]bool{"eu": true},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := parse(t, "for: 40s\nworld:\n  regions:"+c.world+"\nclients: {places: [{at: GB, weight: 7}, {at: US, weight: 3}]}\nload: [{fill: 0.3}]\ntimeline:"+c.timeline+"\n")
			answers, before, last := 0, 0, time.Duration(0)
			var w *World
			_, err := Watch(context.Background(), d, &Rhumb{}, Observer{
				Begin: func(begun *World) { w = begun },
				Answered: func(_ int, _ Question, a Answer, ok bool) {
					now := w.clock.Now()
					switch {
					case now < time.Second: // directors have no statuses yet
					case !ok || len(a.Regions) == 0:
						t.Errorf("no answer after %v", now)
					case !c.lost[w.regions[a.Regions[0]].spec.Name]:
						answers++
					case now < at:
						before++
					default:
						last = now - at
					}
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("last answer with a lost region: %v after the loss", last)
			if answers == 0 || before == 0 || last > within {
				t.Errorf("%d answers with live regions, %d with lost regions before the fault; want both above 0 and no lost region after %v", answers, before, within)
			}
		})
	}
}
