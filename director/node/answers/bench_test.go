package answers

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// large is a fleet of 30 regions with a thousand names, and 2,500 cells.
func large(b *testing.B) (*fleet, []Key) {
	b.Helper()
	m := earth(b)
	var own []geo.Override
	for i := range 2500 - len(m.Cells()) {
		own = append(own, geo.Override{
			Prefix: netip.PrefixFrom(netip.AddrFrom4([4]byte{100, byte(i >> 8), byte(i), 0}), 24), Weight: 1000,
			Location: core.Location{Lat: int32(i%120-60) * 1_000_000, Lon: int32(i%350-175) * 1_000_000},
		})
	}
	m, err := m.WithOverrides(own)
	if err != nil {
		b.Fatal(err)
	}
	var keys []Key
	for i := range 1000 {
		keys = append(keys, Key{Host: fmt.Sprint(i), Model: "m0000"})
	}
	return newFleet(b, m, 30, 1), keys
}

// BenchmarkMake makes the answers of a plan, from nothing and after a region has moved.
func BenchmarkMake(b *testing.B) {
	f, keys := large(b)
	one, other := f.plan(nil), f.plan(func(s *core.Status) { s.Endpoints[0].Port = 8443 })
	for name, before := range map[string]*Table{"first": nil, "next": Make(nil, other, f.earth, keys)} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				Make(before, one, f.earth, keys)
			}
		})
	}
}

func BenchmarkAnswer(b *testing.B) {
	f, keys := large(b)
	s := Make(nil, f.plan(nil), f.earth, keys).Service(keys[0])
	b.ReportAllocs()
	for i := uint32(0); b.Loop(); i += 1 << 12 {
		s.Answer(Client{Addr: netip.AddrFrom4([4]byte{byte(i >> 24), byte(i >> 16), byte(i >> 8), 1})})
	}
}
