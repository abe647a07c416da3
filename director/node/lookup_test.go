package node

import (
	"net/netip"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestResolverLocatesAPrivateSubnet(t *testing.T) {
	a := three(t).answers()
	for _, c := range []struct {
		subnet   string
		resolver netip.Prefix
		want     string
		scope    uint8
	}{
		{"10.1.0.0/24", british, atEU, 8},
		{"10.1.0.0/24", from("8.8.8.8"), atUS, 8},
		{"192.168.1.0/24", british, atEU, 16},
		{"169.254.252.0/24", british, atEU, 16},
		{"fd00::/56", british, atEU, 20},
	} {
		client := dnsserver.Client{Prefix: netip.MustParsePrefix(c.subnet), Source: c.resolver.Addr()}
		if answer, scope, _ := a.Lookup("mistral.inference.test.", client); first(answer) != c.want || scope != c.scope {
			t.Errorf("%s through %s: got %s with scope %d, want %s with %d", c.subnet, c.resolver.Addr(), first(answer), scope, c.want, c.scope)
		}
	}
	public := dnsserver.Client{Prefix: from("8.8.8.8"), Source: british.Addr()}
	if answer, _, _ := a.Lookup("mistral.inference.test.", public); first(answer) != atUS {
		t.Errorf("a public subnet: got %s, want %s", first(answer), atUS)
	}
}

func TestNamesOfSeveralLabels(t *testing.T) {
	a := three(t, director.Host{Label: "chat.v2.us", Only: []core.RegionID{"us-east"}}, director.Host{Label: "us"}).answers()
	for name, want := range map[string]struct {
		result dnsserver.Result
		addr   string
	}{
		"chat.v2.us":                   {dnsserver.Found, atUS},
		"_triton-http._tcp.chat.v2.us": {dnsserver.Found, atUS},
		"v2.us":                        {dnsserver.Empty, "nothing"},
		"x.v2.us":                      {dnsserver.NotFound, "nothing"},
		"us":                           {dnsserver.Found, atEU},
	} {
		if answer, _, result := a.Lookup(name+".inference.test.", dnsserver.Client{Prefix: british}); result != want.result || first(answer) != want.addr {
			t.Errorf("%s: got %v, %s, want %v", name, result, first(answer), want)
		}
	}
}
