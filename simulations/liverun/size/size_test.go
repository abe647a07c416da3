package size_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/liverun/size"
)

// TestScaled checks that scaling preserves utilization.
func TestScaled(t *testing.T) {
	d, err := simulations.Parse("small.yaml", []byte(`
world:
  regions: [{name: eu, at: IE, models: [{name: llama, pods: 2, slots: 16}]}]
clients: {places: [{at: IE}], prefixes: 60}
load: [{rate: 20}]
`))
	if err != nil {
		t.Fatal(err)
	}
	half, err := size.Scaled(d, 0.5)
	if err != nil {
		t.Fatal(err)
	}
	if m := half.World.Regions[0].Models[0]; m.Slots != 8 || m.Pods != 2 || half.Load[0].Rate != 10 || half.Clients.Prefixes != 30 {
		t.Errorf("%+v, %+v", half.World.Regions, half.Load)
	}
	if d.World.Regions[0].Models[0].Slots != 16 || d.Load[0].Rate != 20 {
		t.Error("Scaled modified its input")
	}
	if _, err := size.Scaled(d, 2); err == nil {
		t.Error("Scaled accepted a factor of 2")
	}
}
