package inventory

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestManyModelsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const models = 200
		paths := routes{"/v2/health/live": "200"}
		var index []string
		for i := range models {
			index = append(index, fmt.Sprintf(`{"name":"m%d","state":"READY"}`, i))
			paths[fmt.Sprintf("/v2/models/m%d/ready", i)] = "200"
		}
		paths["/v2/repository/index"] = "200 [" + strings.Join(index, ",") + "]"
		n := network{httpPort: paths}
		f := inspected(t, n, regions.Pod{HTTP: httpPort})
		var dials, ready atomic.Int32
		f.dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			dials.Add(1)
			return n.dial(ctx, network, addr)
		}
		wantAfter := func(rounds int, when string, want int32) {
			t.Helper()
			for range rounds {
				dials.Store(0)
				ready.Store(0)
				f.Check(t.Context(), *f.pod(), func(_ regions.ModelName, sight regions.Sight) {
					if sight == regions.SawReady {
						ready.Add(1)
					}
				})
			}
			if synctest.Wait(); ready.Load() != want {
				t.Errorf("%s: %d models are ready, want %d", when, ready.Load(), want)
			}
		}
		if wantAfter(2, "at rest", models); dials.Load() != modelsPerRound {
			t.Errorf("a round opened %d connections, want %d", dials.Load(), modelsPerRound)
		}
		paths["/v2/models/m77/ready"] = "400"
		wantAfter(models/modelsPerRound+1, "one is unloaded", models-1)
		if wantAfter(1, "it stays unloaded", models-1); dials.Load() != modelsPerRound+1 {
			t.Errorf("a round opened %d connections, want %d", dials.Load(), modelsPerRound+1)
		}
		paths["/v2/models/m77/ready"] = "200"
		wantAfter(1, "it is back", models)
		delete(n, httpPort)
		wantAfter(1, "the pod is dead", 0)
	})
}
