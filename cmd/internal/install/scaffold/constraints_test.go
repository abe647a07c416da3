package scaffold

import (
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"
)

func TestPrivateCASignsOnlyForItsFleet(t *testing.T) {
	t.Parallel()
	d := &directory{t, t.TempDir(), start}
	inZone := example()
	inZone.Regions = inZone.Regions[:1]
	d.run(inZone)
	verify := func(cert *x509.Certificate, name string) error {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(d.files()[CAFile]))
		_, err := cert.Verify(x509.VerifyOptions{DNSName: name, Roots: roots, CurrentTime: start})
		return err
	}
	refusesOthers := func() {
		t.Helper()
		keys := &keyStore{dir: d.file(KeysDir), now: start}
		ca, err := keys.loadPair(tlsCA)
		d.must(err)
		for _, name := range []string{"bank.example", "example.com", "xinference.example.com"} {
			series, err := keys.signSeries([]string{name}, ca.key.Public(), ca)
			d.must(err)
			block, _ := pem.Decode(series)
			forged, err := x509.ParseCertificate(block.Bytes)
			d.must(err)
			if verify(forged, name) == nil {
				t.Errorf("the CA can sign for %s", name)
			}
		}
	}
	refusesOthers()
	ca, earlier := d.files()[CAFile], d.gatewayCert()

	d.run(Change{Regions: []string{"eu,location=aws/eu-west-1,address=192.0.2.20"}, Models: []string{"qwen"}})
	d.must(verify(d.gatewayCert(), "eu.region.inference.example.com"))
	if d.files()[CAFile] != ca {
		t.Error("a region in the zone has changed the CA")
	}

	r := d.run(Change{Regions: example().Regions[1:]})
	if !strings.Contains(strings.Join(r.Warnings, " "), "now also covers no.example.com") {
		t.Errorf("warnings: %q", r.Warnings)
	}
	d.must(verify(d.gatewayCert(), "no.example.com"))
	d.must(verify(earlier, "qwen.inference.example.com"))
	refusesOthers()
}
