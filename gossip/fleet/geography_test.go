package fleet_test

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func labelled(labels ...string) fleet.Request {
	r := request()
	r.Grant.Geographies = labels
	return r
}

func TestRenewalKeepsGeographies(t *testing.T) {
	a := authority(t)
	old := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issue(t, a, labelled("eu", "de", "eu")).Cert.DER})
	renewed, _, err := a.Renew(old, fleet.NewRoots(a), year, now)
	if err != nil {
		t.Fatal(err)
	}
	if got := renewed.Cert.Grant.Geographies; !slices.Equal(got, []string{"de", "eu"}) {
		t.Errorf("got %q", got)
	}
}

func TestRegionCannotClaimAnotherGeography(t *testing.T) {
	grant := issue(t, authority(t), labelled("eu")).Cert.Grant
	if err := grant.AllowsStatus(&core.Status{Geographies: []string{"eu"}}); err != nil {
		t.Error(err)
	}
	if err := grant.AllowsStatus(&core.Status{Geographies: []string{"eu", "us"}}); !errors.Is(err, fleet.ErrRefused) {
		t.Errorf("got %v", err)
	}
}

func TestInvalidGeographiesAreNotIssued(t *testing.T) {
	director := fleet.Request{Role: fleet.RoleDirector, Name: "ns1", Grant: fleet.Grant{Geographies: []string{"eu"}}}
	for _, r := range []fleet.Request{labelled(""), labelled("eu,us"), director} {
		if _, err := authority(t).Issue(r, now); err == nil {
			t.Errorf("issued %q to a %s", r.Grant.Geographies, r.Role)
		}
	}
}

// TestEarlierReleasesReadALabelledGrant decodes the extension as versions 0.1.0 and 0.2.0 do.
func TestEarlierReleasesReadALabelledGrant(t *testing.T) {
	x, err := x509.ParseCertificate(issue(t, authority(t), labelled("eu")).Cert.DER)
	if err != nil {
		t.Fatal(err)
	}
	var grant struct {
		Version, MaxSlots int
		Endpoints         []struct {
			URL   string
			Addrs []string
		}
		Prefixes []string
	}
	rest, err := asn1.Unmarshal(x.Extensions[len(x.Extensions)-1].Value, &grant)
	if err != nil || len(rest) > 0 || grant.Version != 1 || len(grant.Endpoints) != 2 || len(grant.Prefixes) != 1 {
		t.Errorf("got %+v, %d more bytes, %v", grant, len(rest), err)
	}
}
