package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
)

func loadMemberCert(t *testing.T, f *configtest.Files, name string, at time.Time) *fleet.Cert {
	t.Helper()
	roots, err := fleet.LoadRoots(f.Path("fleet.pem"))
	if err != nil {
		t.Fatal(err)
	}
	id, err := fleet.LoadIdentity(f.Path(name+".pem"), f.Path(name+".key"), roots, at)
	if err != nil {
		t.Fatal(err)
	}
	return id.Cert
}

func TestRenew(t *testing.T) {
	f := configtest.New(t, time.Now())
	past, endpoint := f.Now.Add(-400*configtest.Day), configtest.Endpoint(t, "https://eu.test", "192.0.2.1")
	f.Region("eu", "eu-west", past, 365*configtest.Day, endpoint)
	f.Region("stolen", "us-east", f.Now, configtest.Day, endpoint)
	f.Director("ns1", "ns1")
	f.Server("tls", 1, past, f.Now)
	f.Server("foreign", 2, past, f.Now) // a member's file that is not from the fleet's CA
	if code, _, stderr := rhumb(t, "keygen", "revoke", f.Path("stolen.pem"), "--fleet", f.Path("fleet.pem"), "--fleet-key", f.Path("fleet.key"), "--list", f.Path("revoked.pem")); code != exitOK {
		t.Fatal(stderr)
	}
	expired, stolen, director := loadMemberCert(t, f, "eu", past), loadMemberCert(t, f, "stolen", f.Now), loadMemberCert(t, f, "ns1", f.Now)

	for _, args := range []string{"ns1 missing", "ns1 stolen", "ns1 tls", "fleet", "--expires 0s"} {
		code, _, stderr := rhumb(t, append([]string{"renew", "--dir", f.Dir}, strings.Fields(args)...)...)
		if code != exitUsage || loadMemberCert(t, f, "ns1", f.Now).KeyID != director.KeyID {
			t.Errorf("renew %s: exit %d, %s; want a usage error and no change", args, code, stderr)
		}
	}

	// The director loads its new certificate, but the agent does not.
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode([]operator.Certificate{
			{Member: "ns1", Role: "director", Key: loadMemberCert(t, f, "ns1", f.Now).KeyID.String()},
			{Member: "eu-west/a", Role: "agent", Key: expired.KeyID.String()},
			{Member: "elsewhere/a", Role: "agent"},
			{Member: "foreign/a", Role: "agent"},
			{Member: "stolen/a", Role: "agent"},
		})
	}))
	defer s.Close()
	code, stdout, stderr := rhumb(t, "renew", "--dir", f.Dir, "--expires", "30d", "--apply", "echo delivered", "--wait", "1ns", "--admin", strings.TrimPrefix(s.URL, "http://"))
	if code != exitFailed || !strings.Contains(stderr, "delivered") || !strings.Contains(stderr, "new certificate: eu-west/a\nnot renewed: elsewhere, foreign, for") || strings.Count(stdout, "\n") != 3 {
		t.Errorf("exit %d\n%s%s", code, stdout, stderr)
	}
	got := loadMemberCert(t, f, "eu", f.Now.Add(29*configtest.Day))
	if got.Name != "eu-west" || got.KeyID == expired.KeyID || !reflect.DeepEqual(got.Grant, expired.Grant) {
		t.Errorf("renewed %+v, want a new key with the name and grant of %+v", got, expired)
	}
	if loadMemberCert(t, f, "stolen", f.Now).KeyID != stolen.KeyID {
		t.Error("a revoked certificate was renewed")
	}
	if _, err := os.Stat(f.Path("replaced/eu-west-" + expired.KeyID.String() + ".pem")); err != nil {
		t.Errorf("the old certificate was not kept: %v", err)
	}
	if code, _, stderr := rhumb(t, "renew", "ns1", "--dir", f.Dir, "--expires", "9000d"); code != exitOK || !strings.Contains(stderr, "expire with the fleet's CA") {
		t.Errorf("a lifetime beyond the CA's: exit %d, %s", code, stderr)
	}
}

func TestKeygenRejectsWildcardHosts(t *testing.T) {
	f := configtest.New(t, time.Now())
	for _, url := range []string{"https://*.example.com", "https://eu-*.example.com=192.0.2.1", "https://a,b.example.com"} {
		code, _, stderr := rhumb(t, "keygen", "region", "eu", "--endpoint", url, "--fleet", f.Path("fleet.pem"), "--fleet-key", f.Path("fleet.key"), "--out", f.Dir)
		if code != exitUsage || !strings.Contains(stderr, "without wildcards") {
			t.Errorf("%s: exit %d, %s", url, code, stderr)
		}
	}
}
