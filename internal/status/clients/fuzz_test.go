package clients

import (
	"bytes"
	"encoding/json"
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// FuzzDecode checks that an accepted page has valid prefixes, models and
// counts.
func FuzzDecode(f *testing.F) {
	good, err := json.Marshal(Page{
		Cursor: Cursor{Epoch: 1, Version: 2}, Models: []core.ModelName{"llama"},
		Blocks: []Block{{Prefix: netip.MustParsePrefix("192.0.2.0/24"), Loads: []int64{1000}, RTT: 12_000}, {Prefix: netip.MustParsePrefix("::/0")}},
	})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(good)
	f.Add([]byte(`{"blocks":[{"prefix":"192.0.2.1/24"}]}`))
	f.Add([]byte(`{"blocks":[{"prefix":"192.0.2.1/32"}]}`))
	f.Add([]byte(`{"blocks":[{"prefix":""}]}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		p, err := decode(bytes.NewReader(b))
		if err != nil {
			return
		}
		for _, x := range p.Blocks {
			if !x.Prefix.IsValid() || x.Prefix.Bits() > core.Unit(x.Prefix.Addr()).Bits() || len(x.Loads) > len(p.Models) {
				t.Errorf("read %+v", x)
			}
			for _, n := range x.Loads {
				if n < 0 || n > maxLoad {
					t.Errorf("read a load of %d", n)
				}
			}
		}
	})
}
