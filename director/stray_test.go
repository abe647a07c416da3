package director

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// TestUnsteerableTraffic runs four minutes of partly unsteerable traffic (distant resolvers, clients that never resolve
// again). No region may stay above its target while another has room.
func TestUnsteerableTraffic(t *testing.T) {
	const sequences, slots = 200, 100 // total load, and capacity per region
	for _, c := range []struct {
		name   string
		follow [3]int // in percent, the cells whose answers the clients of each of the cells 0, 5 and 9 go by
		kept   int    // percent of all who stay in the first region whatever is answered
		most   int    // sequences in any region in the last minute
	}{
		{name: "every client queries from its own location", follow: [3]int{0, 1, 2}, most: 86},
		{name: "middle clients query from the east", follow: [3]int{0, 2, 2}, most: 90},
		{name: "all clients query from the west", follow: [3]int{0, 0, 0}, most: 90},
		{name: "a quarter never queries again", follow: [3]int{0, 1, 2}, kept: 25, most: 90},
	} {
		t.Run(c.name, func(t *testing.T) {
			ids, cells := []core.RegionID{"a", "b", "c"}, []int{0, 5, 9}
			w := newWorld()
			w.in.Demand.Cells = map[core.ModelName]map[core.CellID]int64{"llama": {"c0": 300, "c5": 300, "c9": 300}}
			for i, id := range ids {
				w.region(id, int32(cells[i]), model("llama", slots, sequences/3, 0)).probe(id, 0, 2)
			}
			var there, counted [3]float64 // current load and decayed arrivals
			for second := range 240 {
				now := epoch.Add(time.Duration(second) * time.Second)
				came := map[core.RegionID]int64{}
				for i, id := range ids {
					w.heard(id, now)
					w.status(id).Models[0].InFlight = uint32(there[i])
					came[id] = int64(counted[i])
				}
				w.in.Demand.Came = map[core.ModelName]map[core.RegionID]int64{"llama": came}
				table := w.plan(now)
				for i, id := range ids {
					var sent float64
					for _, by := range c.follow {
						sent += float64(share(table, "llama", cells[by], id)) / rowEntries / 3
					}
					sent *= 1 - float64(c.kept)/100
					if i == 0 {
						sent += float64(c.kept) / 100
					}
					there[i] += (sequences*sent - there[i]) / 20 // answers expire over a TTL
					counted[i] += there[i] - counted[i]/29
					if second >= 180 && there[i] > float64(c.most) {
						t.Fatalf("after %d s %s has %.0f sequences of %d", second, id, there[i], sequences)
					}
				}
			}
		})
	}
}
