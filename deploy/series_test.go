package deploy

import (
	"bytes"
	"encoding/base64"
	"testing"
)

func TestOnlyDaemonsGetASeriesOfCertificates(t *testing.T) {
	f := newFleet(t)
	const ingress = "expose.ingress.enabled=true,expose.loadBalancer.enabled=false,agent.config.trusted_proxies={10.0.0.0/8}"
	for set, want := range map[string]int{"expose.ingress.enabled=false": 50, ingress: 1} {
		text, err := base64.StdEncoding.DecodeString(f.render(t, "us-east", "--set", set).secrets["inference-tls"]["tls.crt"])
		if err != nil {
			t.Fatal(err)
		}
		got := bytes.Count(text, []byte("-----BEGIN"))
		if got != want {
			t.Errorf("--set %s: %d certificates, want %d", set, got, want)
		}
	}
}
