package node

import (
	"encoding/binary"
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/dnsserver"
)

// BenchmarkLookup measures lookups with and without a client subnet.
func BenchmarkLookup(b *testing.B) {
	a := three(b).answers()
	b.Run("by subnet", func(b *testing.B) {
		b.ReportAllocs()
		var addr [4]byte
		for i := uint32(0); b.Loop(); i += 0x9E3779B9 {
			binary.BigEndian.PutUint32(addr[:], i)
			a.Lookup("llama.inference.test.", dnsserver.Client{Prefix: netip.PrefixFrom(netip.AddrFrom4(addr), 24)})
		}
	})
	b.Run("by sender", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			a.Lookup("llama.inference.test.", dnsserver.Client{Prefix: british, Sender: true})
		}
	})
}
