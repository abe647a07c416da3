package clientstats

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/clients"
)

// BenchmarkSurvey measures one survey of a hundred regions with full tables. One update in twenty changes an RTT,
// and three in four networks are in the region's country.
func BenchmarkSurvey(b *testing.B) {
	countries := mapBy(func(a netip.Addr) (core.CellID, bool) {
		n := a.As4()[0]
		return core.CellID([]byte{'A' + n/16, 'A' + n%16}), false
	})
	for _, news := range []int{200, 2000} {
		b.Run(fmt.Sprint(news), func(b *testing.B) {
			r, c, now := rand.New(rand.NewPCG(1, 2)), New(), noon
			earth := randomLatencyModel(r)
			var names []string
			pages := make([]clients.Page, 100)
			for i := range pages {
				names = append(names, fmt.Sprint("r", i))
				pages[i] = clients.Page{Cursor: clients.Cursor{Epoch: 1}, Models: []core.ModelName{"llama", "mistral"}}
				for range maxBlocks {
					country := i
					if r.IntN(4) == 0 {
						country = r.IntN(250)
					}
					unit := netip.PrefixFrom(netip.AddrFrom4([4]byte{byte(country), byte(r.Uint32()), byte(r.Uint32())}), core.UnitBits4)
					pages[i].Blocks = append(pages[i].Blocks, clients.Block{Prefix: unit, Loads: []int64{64_000, 32_000}, RTT: core.Micros(5_000 + r.IntN(200_000))})
				}
				c.Take(now, names[i], core.RegionID(names[i]), pages[i])
			}
			c.Survey(now, names, countries, earth)
			round := 0
			for b.Loop() {
				now = now.Add(Every)
				for i, p := range pages {
					at := round * news % (maxBlocks - news)
					p.Blocks = p.Blocks[at : at+news]
					for range news / 20 {
						p.Blocks[r.IntN(news)].RTT = core.Micros(5_000 + r.IntN(200_000))
					}
					c.Take(now, names[i], core.RegionID(names[i]), p)
				}
				round++
				if r := c.Survey(now, names, countries, earth); len(r.Reaches) < 1000 {
					b.Fatal("little is known:", len(r.Reaches))
				}
			}
		})
	}
}

// randomLatencyModel generates countries of thirty towns, and regions close enough that no network is mislocated.
func randomLatencyModel(r *rand.Rand) Earth {
	somewhere := func() core.Location { return core.Location{Lat: r.Int32N(18e6), Lon: r.Int32N(18e6)} }
	cells, places := make([]core.Cell, 250), make([]latency.Place, 100)
	for n := range byte(len(cells)) {
		cells[n] = core.Cell{ID: core.CellID([]byte{'A' + n/16, 'A' + n%16}), Location: somewhere(), Known: true}
		for range 30 {
			cells[n].Towns = append(cells[n].Towns, core.Town{At: somewhere(), Share: 33})
		}
	}
	for i := range places {
		places[i] = latency.Place{ID: core.RegionID(fmt.Sprint("r", i)), Location: somewhere()}
	}
	return allOpen{latency.Estimates(cells, places, nil).Among(func(core.RegionID) bool { return true }), places}
}

type allOpen struct {
	*latency.Choice
	places []latency.Place
}

func (e allOpen) Open() (out []core.RegionID) {
	for _, p := range e.places {
		out = append(out, p.ID)
	}
	return out
}
