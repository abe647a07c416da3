package spilltoken_test

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/spilltoken"
)

var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func authority(t testing.TB) *fleet.Authority {
	t.Helper()
	a, err := fleet.NewAuthority("test", epoch.Add(-time.Hour), 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func identity(t testing.TB, a *fleet.Authority, role fleet.Role, name string) *fleet.Identity {
	t.Helper()
	r := fleet.Request{Role: role, Name: name, Lifetime: 12 * time.Hour}
	if role == fleet.RoleRegion {
		at, err := core.ParseEndpoint("http://192.0.2.1")
		if err != nil {
			t.Fatal(err)
		}
		r.Grant.Endpoints = []core.Endpoint{at}
	}
	id, err := a.Issue(r, epoch.Add(-time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	return id
}

var request = core.Query{Request: core.Request{Model: "llama", Key: "team-1", User: "ann", Class: core.ClassHigh}}

func TestTokenIsSingleUse(t *testing.T) {
	a := authority(t)
	us := identity(t, a, fleet.RoleRegion, "us-east")
	c := spilltoken.NewChecker("eu-west", fleet.NewRoots(a))
	field := spilltoken.Issue(us, "eu-west", request, epoch)
	v, err := c.Check(field, epoch.Add(time.Second))
	if err != nil || v.From != "us-east" || v.To != "eu-west" || v.Model != "llama" || v.Key != "team-1" || v.SpilledIn().User != "ann" || v.Class != core.ClassHigh {
		t.Fatalf("%+v, %v", v, err)
	}
	for _, later := range []time.Duration{time.Second, 20 * time.Second, 30 * time.Second} {
		if _, err := c.Check(field, epoch.Add(later)); !errors.Is(err, spilltoken.ErrUsed) {
			t.Errorf("used again after %v: %v", later, err)
		}
	}
	// A nonce is remembered for its token's lifetime, across cache rotations.
	for sec := range 200 {
		now := epoch.Add(time.Duration(sec) * time.Second)
		mine := spilltoken.Issue(us, "eu-west", request, now.Add(29*time.Second))
		for i, ahead := range []int{0, 1, 30, 58} {
			_, err := c.Check(mine, now.Add(time.Duration(ahead)*time.Second))
			if want := i > 0; errors.Is(err, spilltoken.ErrUsed) != want {
				t.Fatalf("at %d s, %d s later: %v", sec, ahead, err)
			}
		}
	}
}

func TestTokenCarriesOnlyGeographies(t *testing.T) {
	a := authority(t)
	token := spilltoken.Issue(identity(t, a, fleet.RoleRegion, "paris"), "bern", core.Query{Request: core.Request{Model: "llama", Residency: "eu;@paris,@bern"}}, epoch)
	if v, err := spilltoken.NewChecker("bern", fleet.NewRoots(a)).Check(token, epoch); err != nil || v.Residency != "eu" {
		t.Errorf("got %+v, %v", v, err)
	}
}

func TestInvalidTokens(t *testing.T) {
	a, stranger := authority(t), authority(t)
	us := identity(t, a, fleet.RoleRegion, "us-east")
	good := spilltoken.Issue(us, "eu-west", request, epoch)
	part := strings.Split(good, ".")
	other := strings.Split(spilltoken.Issue(identity(t, a, fleet.RoleRegion, "ap-south"), "eu-west", request, epoch), ".")
	for name, tt := range map[string]struct {
		field string
		want  error
	}{
		"nothing":                      {"", spilltoken.ErrMalformed},
		"words":                        {"us-east", spilltoken.ErrMalformed},
		"two parts":                    {part[0] + "." + part[1], spilltoken.ErrMalformed},
		"not base64":                   {"?." + part[1] + "." + part[2], spilltoken.ErrMalformed},
		"not JSON":                     {base64.RawURLEncoding.EncodeToString([]byte("x")) + "." + part[1] + "." + part[2], spilltoken.ErrMalformed},
		"no nonce":                     {base64.RawURLEncoding.EncodeToString([]byte(`{"from":"us-east"}`)) + "." + part[1] + "." + part[2], spilltoken.ErrMalformed},
		"too long":                     {strings.Repeat("a", 5000), spilltoken.ErrMalformed},
		"another region's words":       {other[0] + "." + part[1] + "." + part[2], spilltoken.ErrForged},
		"another region's signature":   {part[0] + "." + part[1] + "." + other[2], spilltoken.ErrForged},
		"another region's certificate": {part[0] + "." + other[1] + "." + other[2], spilltoken.ErrForged},
		"a director's":                 {spilltoken.Issue(identity(t, a, fleet.RoleDirector, "us-east"), "eu-west", request, epoch), spilltoken.ErrForged},
		"another fleet's":              {spilltoken.Issue(identity(t, stranger, fleet.RoleRegion, "us-east"), "eu-west", request, epoch), spilltoken.ErrForged},
		"for another region":           {spilltoken.Issue(us, "ap-south", request, epoch), spilltoken.ErrElsewhere},
		"from here":                    {spilltoken.Issue(identity(t, a, fleet.RoleRegion, "eu-west"), "eu-west", request, epoch), spilltoken.ErrElsewhere},
		"too old":                      {spilltoken.Issue(us, "eu-west", request, epoch.Add(-31*time.Second)), spilltoken.ErrTime},
		"from the future":              {spilltoken.Issue(us, "eu-west", request, epoch.Add(31*time.Second)), spilltoken.ErrTime},
		"by a certificate out of date": {spilltoken.Issue(us, "eu-west", request, epoch.Add(20*time.Hour)), spilltoken.ErrForged},
	} {
		now := epoch
		if name == "by a certificate out of date" {
			now = epoch.Add(20 * time.Hour)
		}
		c := spilltoken.NewChecker("eu-west", fleet.NewRoots(a))
		if _, err := c.Check(tt.field, now); !errors.Is(err, tt.want) {
			t.Errorf("%s: %v, want %v", name, err, tt.want)
		}
	}
}

// FuzzCheck checks that arbitrary tokens are rejected without a panic.
func FuzzCheck(f *testing.F) {
	a := authority(f)
	c := spilltoken.NewChecker("eu-west", fleet.NewRoots(a))
	good := spilltoken.Issue(identity(f, authority(f), fleet.RoleRegion, "us-east"), "eu-west", request, epoch)
	f.Add(good)
	f.Add("a.b.c")
	f.Add("..")
	f.Fuzz(func(t *testing.T, field string) {
		if v, err := c.Check(field, epoch); err == nil {
			t.Errorf("%q is a spillover token of %q", field, v.From)
		}
	})
}
