package onepool

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/simulations"
)

var loads = []string{"agents", "documents", "chats"}

func readDrill(t *testing.T, load string) simulations.Drill {
	t.Helper()
	path := filepath.Join("testdata", load+".yaml")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	drill, err := simulations.Parse(path, text)
	if err != nil {
		t.Fatal(err)
	}
	return *drill
}

// withOneServer turns the clients of each place into the connections of one server, which share one DNS answer.
func withOneServer(drill simulations.Drill) simulations.Drill {
	drill.Clients.Resolvers = []simulations.Resolver{{Share: 1000, Clients: drill.Clients.Prefixes}}
	return drill
}

// withEvenDemand gives each region a third of the clients.
func withEvenDemand(drill simulations.Drill) simulations.Drill {
	drill.Clients.Places = slices.Clone(drill.Clients.Places)
	for i := range drill.Clients.Places {
		drill.Clients.Places[i].Weight = 1
	}
	return drill
}

// withOnePool moves all pods to the first region.
func withOnePool(drill simulations.Drill) simulations.Drill {
	pool := drill.World.Regions[0]
	pool.Models = slices.Clone(pool.Models)
	for _, region := range drill.World.Regions[1:] {
		pool.Models[0].Pods += region.Models[0].Pods
	}
	drill.World.Regions = []simulations.Region{pool}
	drill.World.Directors = []simulations.Director{{Name: "ns1", At: pool.At}}
	return drill
}

func TestPoolTakesAllPodsAndLeavesTheFleetUnchanged(t *testing.T) {
	for _, load := range loads {
		fleet := readDrill(t, load)
		pool := withOnePool(fleet).World.Regions
		if len(pool) != 1 || pool[0].Models[0].Pods != 12 {
			t.Errorf("%s: the pool is %+v, want one region of 12 pods", load, pool)
		}
		if pods := fleet.World.Regions[0].Models[0].Pods; pods != 4 {
			t.Errorf("%s: the fleet's first region has %d pods, want 4", load, pods)
		}
	}
}
