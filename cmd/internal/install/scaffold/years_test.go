package scaffold

import (
	"crypto/x509"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func checkMember(keys, name string, now time.Time) error {
	roots, err := fleet.LoadRoots(filepath.Join(keys, fleetCert))
	if err == nil {
		_, err = fleet.LoadIdentity(filepath.Join(keys, name+".pem"), filepath.Join(keys, name+".key"), roots, now)
	}
	return err
}

// checkListener verifies the certificate that a daemon would serve from keys/NAME.crt.
func (d *directory) checkListener(name, caFile string, now time.Time) error {
	series, err := config.TLS{CertFile: d.file("keys/" + name + ".crt"), KeyFile: d.file("keys/" + name + ".key")}.Series()
	d.must(err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(d.files()[caFile]))
	_, err = series.At(now).Leaf.Verify(x509.VerifyOptions{DNSName: "llama.inference.example.com", Roots: roots, CurrentTime: now})
	return err
}

func TestDefaultCertificatesLastForDecades(t *testing.T) {
	d := newDirectory(t)
	endpoint, err := core.ParseEndpoint("http://rhumb-agent:8000")
	d.must(err)
	d.must(WriteClusterKeys(d.file("cluster"), fleet.Grant{Endpoints: []core.Endpoint{endpoint}}, start))
	for _, days := range []int{0, 366, 821, 3660, 7300, 36000} {
		now := start.AddDate(0, 0, days)
		for _, name := range []string{"keys/us-east", "keys/ns1", "keys/operator", "cluster/local", "cluster/ns1", "cluster/operator"} {
			d.must(checkMember(d.file(filepath.Dir(name)), filepath.Base(name), now))
		}
		d.must(d.checkListener("tls", CAFile, now))
		d.must(d.checkListener("admin", "keys/admin.crt", now))
	}
}

func TestShortLifetimesAreRememberedAndCanBeLifted(t *testing.T) {
	t.Parallel()
	d := &directory{t, t.TempDir(), start}
	short := example()
	short.CertDays = new(uint16(30))
	d.run(short)
	d.run(Change{Directors: []string{"ns3,address=203.0.113.1"}})
	for _, name := range []string{"us-east", "ns3", "operator"} {
		d.must(checkMember(d.file(KeysDir), name, start.Add(29*day)))
		if checkMember(d.file(KeysDir), name, start.Add(31*day)) == nil {
			t.Errorf("%s outlasts its lifetime", name)
		}
	}
	if strings.Count(d.files()["keys/tls.crt"], "BEGIN") != 1 {
		t.Error("a fleet that rotates got a series")
	}
	d.run(Change{CertDays: new(uint16(0))}) // as for the directory of an earlier release
	d.must(d.checkListener("tls", CAFile, start.Add(7300*day)))
}
