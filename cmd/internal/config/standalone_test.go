package config

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

const standaloneAgent = `agent:
  listen: [":8080"]
  discovery: [{type: static, pods: [{name: a, openai: "localhost:9000"}, {name: b, http: "https://gpu.example.com/v1"}]}]
`

func TestAgentWithoutFleetSettings(t *testing.T) {
	cfg, err := Parse("agent.yaml", []byte(standaloneAgent), Source{Warn: func(p strict.Problem) { t.Error(p) }})
	if err != nil {
		t.Fatal(err)
	}
	o, err := cfg.AgentOptions(time.Now())
	if err != nil || !o.Standalone || o.Region != StandaloneName || o.Linger != 0 {
		t.Errorf("standalone %t, region %q, linger %s, error %v", o.Standalone, o.Region, o.Linger, err)
	}
}

func TestOneFleetSettingRequiresTheOthers(t *testing.T) {
	for _, c := range []struct {
		more string
		set  []string
	}{
		{more: "gossip: {seeds: [\"ns1:7946\"]}\n"},
		{more: "  endpoints: [{url: \"https://eu.example.com\"}]\n"},
		{set: []string{"fleet.cert_file=eu.pem"}},
	} {
		_, err := Parse("agent.yaml", []byte(standaloneAgent+c.more), Source{Set: c.set})
		if err == nil || !strings.Contains(err.Error(), "fleet.ca_file: is missing") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestChooseAdvertised(t *testing.T) {
	for _, c := range []struct{ addrs, bind, want string }{
		{"2001:db8::1 192.0.2.9 ::ffff:192.0.2.1", "::", "192.0.2.1"},
		{"192.0.2.1 192.0.2.9", "192.0.2.9", "192.0.2.9"},
		{"127.0.1.1 192.0.2.1", "0.0.0.0", "192.0.2.1"},
		{"::1 127.0.0.1", "127.0.0.1", "127.0.0.1"},
		{"127.0.1.1 2001:db8::1", "0.0.0.0", "invalid IP"},
	} {
		var addrs []netip.Addr
		for text := range strings.FieldsSeq(c.addrs) {
			addrs = append(addrs, netip.MustParseAddr(text))
		}
		if got, ok := chooseAdvertised(addrs, netip.MustParseAddr(c.bind)); got.String() != c.want || ok != got.IsValid() {
			t.Errorf("%+v: got %s, %t", c, got, ok)
		}
	}
}

func TestReloadKeepsTheAdvertisedAddress(t *testing.T) {
	text := []byte(standaloneAgent + "  name: a\n  region: eu\n  location: aws/eu-west-1\n  endpoints: [{url: \"https://eu.example.com\"}]\n" +
		"gossip: {advertise: \"localhost:7946\", key_file: k}\nfleet: {ca_file: a, cert_file: b, key_file: c}\n")
	src, bind := Source{SkipFiles: true}, netip.MustParseAddr("127.0.0.1")
	for range 2 {
		cfg, err := Parse("agent.yaml", text, src)
		if err != nil {
			t.Fatal(err)
		}
		if at, err := cfg.advertisedAddress(bind); err != nil || at.String() != "127.0.0.1:7946" {
			t.Errorf("got %s, %v", at, err)
		}
		src.Previous, bind = cfg, netip.MustParseAddr("192.0.2.1") // another lookup would fail
	}
}
