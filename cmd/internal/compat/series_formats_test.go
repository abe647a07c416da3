package compat

import (
	"crypto/x509"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/internal/certificates/certseries"
)

// TestSeriesFormats checks the series of TLS certificates that rhumb init issues.
func TestSeriesFormats(t *testing.T) {
	for _, r := range releasesSince(v070) {
		r.checkFormat(t, "certificate-series", readSeries)
	}
}

func writeSeriesFormats(t *testing.T) {
	dir := t.TempDir()
	must(scaffold.Run(dir, scaffold.Change{
		Zone:      "example.test",
		Models:    []string{"llama"},
		Regions:   []string{"eu,location=aws/eu-west-1,address=192.0.2.10"},
		Directors: []string{"ns1,address=192.0.2.1,region=eu"},
	}, written))
	for _, name := range []string{"tls.crt", "tls.key", "tls-ca.crt"} {
		writeFile("series-"+name, readFile(filepath.Join(dir, "keys", name)))
	}
}

// readSeries verifies the certificate that is served in the middle of each period.
func readSeries(_ *testing.T, f *facts) {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(readFile("series-tls-ca.crt"))
	series := must(certseries.Parse(readFile("series-tls.crt"), readFile("series-tls.key")))
	for i, certificate := range series {
		lifetime := certificate.Leaf.NotAfter.Sub(certificate.Leaf.NotBefore)
		now := certificate.Leaf.NotBefore.Add(lifetime / 2)
		served := series.At(now)
		must(served.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "llama.example.test", CurrentTime: now}))
		f.add(fmt.Sprintf("served[%d]", i), served.Certificate)
	}
	f.add("ends", series.Last().NotAfter)
}
