package config

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const acmeAgent = `gossip: {key_file: g, advertise: "192.0.2.1:7946"}
fleet: {ca_file: a, cert_file: b, key_file: c}
zone: {name: z.test, names: [{name: "@"}, {name: chat.eu}]}
agent:
  name: a
  region: eu
  location: aws/eu-west-1
  listen: [":443"]
  endpoints: [{url: "https://LB.example.test"}, {url: "https://192.0.2.1"}, {url: "http://plain.example.test"}]
  discovery: [{type: dns, name: pods.test.}]
  acme: {directory: "https://acme.test/dir", state_file: acme.json}
`

func TestACMESettings(t *testing.T) {
	cfg, err := Parse("agent.yaml", []byte(acmeAgent), Source{SkipFiles: true})
	if err != nil {
		t.Fatal(err)
	}
	if got := cfg.GatewayHosts(); !slices.Equal(got, []string{"lb.example.test", "chat.eu.z.test"}) {
		t.Errorf("hosts = %v", got)
	}
	cfg.Zone.Names = []ServiceName{{Name: "chat.eu", Geographies: []string{"eu"}}}
	if in, out := cfg.GatewayHosts("eu"), cfg.GatewayHosts("us"); len(in) != 2 || len(out) != 1 {
		t.Errorf("with a name that is bound to eu, the hosts are %v there and %v elsewhere", in, out)
	}
	for _, c := range []struct{ old, edited, want string }{
		{"https://acme.test", "http://acme.test", "agent.acme.directory"},
		{`directory: "https://acme.test/dir", `, "", "agent.acme.directory"}, // there is no default authority
		{", state_file: acme.json", "", "agent.acme.state_file"},
		{"state_file:", "email: ops, state_file:", "agent.acme.email"},
		{"  acme:", "  tls: {cert_file: x, key_file: y}\n  acme:", "cannot be combined with agent.tls"},
		{"state_file:", "eab_key_id: a, state_file:", "only one of eab_key_id and eab_key_file"},
		{"zone:", "#", "needs zone.name"},
		{"state_file:", "hosts: [a.test], state_file:", "only for a gateway outside a fleet"},
	} {
		_, err := Parse("agent.yaml", []byte(strings.Replace(acmeAgent, c.old, c.edited, 1)), Source{SkipFiles: true})
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q in place of %q: got %v, want %q", c.edited, c.old, err, c.want)
		}
	}
}

func TestLoneGatewaysACMEHosts(t *testing.T) {
	for hosts, want := range map[string]string{
		`LLM.Example.com., bücher.example`: "[llm.example.com xn--bcher-kva.example]",
		``:                                 "agent.acme.hosts: is missing",
		`"*.example.com"`:                  "is not a host name",
		`"https://llm.example.com"`:        "is not a host name",
		`"llm.example.com:443"`:            "is not a host name",
		`llm..example.com`:                 "is not a host name",
		`192.0.2.1`:                        "is not a host name",
		`a.test, A.test`:                   "is listed twice",
	} {
		text := `agent: {backends: ["http://localhost:8000"], acme: {directory: "https://acme.test/dir", hosts: [` + hosts + `]}}`
		cfg, err := Parse("serve.yaml", []byte(text), Source{SkipFiles: true})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(cfg.Agent.ACME.Hosts)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", hosts, got, want)
		}
	}
}
