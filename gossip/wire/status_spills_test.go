package wire_test

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestStatusIndicators(t *testing.T) {
	status := func() *core.Status {
		return &core.Status{
			Region: "eu", Protocol: 1,
			Endpoints: []core.Endpoint{{Scheme: "https", Host: "eu.example.com", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
			// An empty KV cache must stay distinct from an unknown one.
			Models: []core.ModelStatus{
				{Name: "a", HasKV: true},
				{Name: "b", CacheQueries: 90, CacheHits: 60},
				{Name: "c", KV: 420, HasKV: true, Failures: 7},
				{Name: "d", CacheTokens: 900, ContextTokens: 1200, NewcomerTokens: 70, HeldBack: 3, HoldsBack: true},
			},
			Spills: []core.Spill{{Model: "a", To: "us", InFlight: 3}},
		}
	}
	payload, err := wire.EncodeStatus(status())
	if err != nil {
		t.Fatal(err)
	}
	got, err := wire.DecodeStatus(&wire.Body{Kind: wire.Kind_STATUS, Payload: payload})
	if err != nil || !reflect.DeepEqual(got, status()) {
		t.Errorf("decoded %+v, %v", got, err)
	}
	for want, change := range map[string]func(*core.Status){
		"KV cache utilization": func(s *core.Status) { s.Models[0].KV = 1001 },
		"spillover counts":     func(s *core.Status) { s.Spills = slices.Repeat(s.Spills, wire.MaxSpills+1) },
		"spillover count: ":    func(s *core.Status) { s.Spills[0].To = "<b>" },
		"model name":           func(s *core.Status) { s.Spills[0].Model = "" },
		"requests in flight":   func(s *core.Status) { s.Spills[0].InFlight = wire.MaxRequests + 1 },
	} {
		s := status()
		change(s)
		if _, err := wire.EncodeStatus(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error about %q", err, want)
		}
	}
}
