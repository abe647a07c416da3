package renewal

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestRemedySuitsTheInstallation(t *testing.T) {
	dir := t.TempDir()
	delivered := Beside(filepath.Join(dir, "eu.pem"))
	if err := os.WriteFile(filepath.Join(dir, JoinFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	joined := Beside(filepath.Join(dir, "eu.pem"))
	end := time.Date(2028, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct{ got, want string }{
		{joined.Member("eu/agent-1", end, &x509.Certificate{NotAfter: end.AddDate(9, 0, 0)}), "`rhumb invite eu` where"},
		{delivered.Member("eu/agent-1", end, &x509.Certificate{NotAfter: end.AddDate(9, 0, 0)}), "rhumb renew"},
		{joined.Member("ns1", end, &x509.Certificate{NotAfter: end}), "rhumb init --recover"},
		{delivered.Member("ns1", end, &x509.Certificate{NotAfter: end.AddDate(0, 0, 1)}), "rhumb keygen fleet"},
		{Of(true, filepath.Join(dir, "eu.pem")).Member("ns1", end, nil), "its issuer"},
		{joined.Listener("ns1", PrivateSubject), "rhumb invite ns1"},
		{delivered.Listener("ns1", PrivateSubject), "`rhumb init` where"},
		{joined.Listener("ns1", "example.com"), "replace the certificate"},
	} {
		if !strings.Contains(c.got, c.want) {
			t.Errorf("%q lacks %q", c.got, c.want)
		}
	}
}
