package engine

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
)

// TestAPlaceFindsItsNearestRegion: by the map Brazil is 27 ms nearer to us than to eu, to where nobody is
// sent for that. With a cable that makes eu the nearest by 40 ms all of Brazil goes there some minutes
// later, since one network in 64 was sent to find out. Without it these few have gone back by then, and no
// more than one request in two hundred has paid for it.
func TestAPlaceFindsItsNearestRegion(t *testing.T) {
	for name, truth := range map[string]time.Duration{"a cable": 90 * time.Millisecond, "as by the map": 0} {
		t.Run(name, func(t *testing.T) {
			d := parse(t, `
seed: 3
for: 12m
warm: 60s
world:
  regions:
    - {name: eu, at: aws/eu-west-1, models: [{name: llama, pods: 24, slots: 24}]}
    - {name: us, at: aws/us-east-1, models: [{name: llama, pods: 24, slots: 24}]}
clients:
  places: [{at: BR}]
  prefixes: 512
  resolvers: [{kind: public-ecs, share: 1}]
  sdk: {reuse: 10s}
load: [{fill: 0.25}]
`)
			minutes := make([]struct{ eu, all int }, 13)
			second := 0
			_, err := Watch(context.Background(), d, &Rhumb{}, Observer{
				Second: func(w *World) {
					if second == 0 && truth > 0 {
						for cell := range w.net.Clients {
							w.net.Clients[cell][w.Index("eu")] = truth
						}
					}
					second++
				},
				Entered: func(at Process, _ regions.ModelName) {
					m := &minutes[min(second/60, 12)]
					if m.all++; strings.HasPrefix(string(at.Agent), "eu") {
						m.eu++
					}
				},
			})
			if err != nil {
				t.Fatal(err)
			}
			t.Logf("requests that came to eu, and all, by minute: %v", minutes)
			eu, all := 0, 0
			for i, m := range minutes {
				eu, all = eu+m.eu, all+m.all
				if follows := m.eu == m.all; i >= 6 && (follows != (truth > 0) || !follows && m.eu > 0) {
					t.Errorf("in minute %d %d of %d requests come to eu", i, m.eu, m.all)
				}
			}
			if truth == 0 && (eu == 0 || eu > all/200) {
				t.Errorf("%d of %d requests came to eu to find out", eu, all)
			}
		})
	}
}
