package dnsserver

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/dnsserver/datagram"
)

type prefetchingAnswerer struct {
	Answerer
	clients []netip.Addr
}

func (a *prefetchingAnswerer) Prefetch(clients []netip.Addr) { a.clients = slices.Clone(clients) }

var (
	subnetQuery = raw{qtype: dns.TypeA, opt: optRecord(1232, 0, 0, option(dns.EDNS0SUBNET, 0, 1, 24, 0, 81, 2, 69))}.wire()
	cookieFirst = raw{qtype: dns.TypeA, opt: optRecord(1232, 0, 0,
		option(dns.EDNS0COOKIE, 1, 2, 3, 4, 5, 6, 7, 8), option(dns.EDNS0SUBNET, 0, 2, 32, 0, 0x20, 1, 0xd, 0xb8))}.wire()
)

func TestPrefetchAnnouncesSubnetOrSource(t *testing.T) {
	h, source := newHandler(t), netip.MustParseAddrPort("192.0.2.7:53")
	a := &prefetchingAnswerer{Answerer: h.answerer}
	h.answerer = a
	var batch []datagram.Message
	for _, wire := range [][]byte{subnetQuery, cookieFirst, raw{qtype: dns.TypeA}.wire(), subnetQuery[:len(subnetQuery)-1], nil} {
		batch = append(batch, datagram.Message{Data: wire, From: source})
	}
	want := []netip.Addr{netip.MustParseAddr("81.2.69.0"), netip.MustParseAddr("2001:db8::"), source.Addr(), source.Addr(), source.Addr()}
	worker := newWorkerState(0)
	for range 2 {
		if h.prefetch(worker, batch); !slices.Equal(a.clients, want) {
			t.Errorf("got %v, want %v", a.clients, want)
		}
	}
}

// FuzzPeekSubnet checks that peekSubnet accepts any input, and agrees with the parser on the usual layout.
func FuzzPeekSubnet(f *testing.F) {
	f.Add(subnetQuery)
	f.Add(cookieFirst)
	f.Fuzz(func(t *testing.T, wire []byte) {
		got := peekSubnet(wire)
		var q query
		if len(wire) < headerSize || string(wire[4:headerSize]) != "\x00\x01\x00\x00\x00\x00\x00\x01" ||
			q.parse(wire) != nil || !q.edns.present || q.edns.version != 0 {
			return
		}
		if want := q.edns.ecs.client.Addr(); got != want {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
