package gossip

import (
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const day = 24 * time.Hour

func TestSilencedByExpiry(t *testing.T) {
	for _, c := range []struct {
		name, scheme                   string
		own, theirs, heard, lastStatus int // days; it is day 400
		want                           bool
	}{
		{"the region's certificate expired", "http", 500, 365, 365, 400, true},
		{"the director's certificate expired", "http", 365, 500, 365, 400, true},
		{"none expired", "https", 500, 500, 399, 399, false},
		{"silent before the expiry", "http", 365, 365, 364, 365, false},
		{"silent before the expiry, but identified by TLS", "https", 365, 365, 364, 365, true},
		{"all were switched off before the expiry", "http", 365, 365, 300, 300, true},
	} {
		on := func(days int) time.Time { return start.AddDate(0, 0, days) }
		r := &record{received: on(c.heard), notAfter: on(c.theirs), status: &core.Status{Endpoints: []core.Endpoint{{Scheme: c.scheme}}}}
		if got := (expiryFacts{ownExpiry: on(c.own), lastStatus: on(c.lastStatus)}).silenced(r, on(400)); got != c.want {
			t.Errorf("%s: silenced = %v", c.name, got)
		}
	}
}

// agingDirector is a director that heard the regions eu and us until all certificates expired, on day 365.
type agingDirector struct {
	*Node
	t     *testing.T
	ca    *fleet.Authority
	eu    *fleet.Identity
	clock time.Time
}

func newAgingDirector(t *testing.T) *agingDirector {
	t.Helper()
	d := &agingDirector{t: t, ca: testFleet(t), clock: start.Add(365 * day)}
	d.eu = testIdentity(t, d.ca, fleet.RoleRegion, "eu")
	d.restart(Memory{})
	d.hear(d.eu, "eu/a")
	d.hear(testIdentity(t, d.ca, fleet.RoleRegion, "us"), "us/a")
	return d
}

func (d *agingDirector) restart(m Memory, revoked ...[]byte) {
	o := optionsFor(d.t, d.ca, fleet.RoleDirector, "d1")
	o.Memory, o.Revoked, o.Now = m, revoked, func() time.Time { return d.clock }
	d.Node = newNode(d.t, o)
}

// hear delivers a status that announces a shutdown, and reports whether it was accepted.
func (d *agingDirector) hear(id *fleet.Identity, agent string) bool {
	payload, err := wire.EncodeStatus(&core.Status{Region: core.RegionID(id.Cert.Name), Protocol: 1, Endpoints: id.Cert.Grant.Endpoints, Stopping: true})
	if err != nil {
		d.t.Fatal(err)
	}
	raw, err := trust.Seal(id, &wire.Body{Kind: wire.Kind_STATUS, Origin: agent, Epoch: 1, Version: uint64(d.clock.Unix()), Payload: payload})
	if err != nil {
		d.t.Fatal(err)
	}
	i := d.newReceiver()
	i.importCert(id.Cert.DER, d.clock)
	return i.handleEnvelope(raw, d.clock, viaDirect)
}

// passDays advances the clock while the given regions respond to probes.
func (d *agingDirector) passDays(days int, responding ...core.RegionID) {
	for range days {
		d.clock = d.clock.Add(day)
		for _, id := range responding {
			d.KeepRegion(id)
		}
		d.store.prune(d.clock, d.opts.Forget)
	}
}

func (d *agingDirector) expect(want string) {
	d.t.Helper()
	var got []string
	for _, r := range d.Snapshot().Reports {
		got = append(got, string(r.Status.Agent))
	}
	if strings.Join(got, " ") != want {
		d.t.Errorf("day %d: statuses of %q, want %q", d.clock.Sub(start)/day, got, want)
	}
}

func TestLastStatusLastsWhileRegionResponds(t *testing.T) {
	d := newAgingDirector(t)
	d.passDays(30, "eu", "us")
	d.passDays(4, "eu")
	d.clock = d.clock.Add(100 * day) // switched off
	d.restart(d.Memory())
	d.passDays(3, "eu")
	d.expect("eu/a us/a")
	d.passDays(1, "eu")
	d.expect("eu/a")
	d.passDays(7300, "eu", "us")
	d.restart(d.Memory())
	d.passDays(1, "eu", "us")
	d.expect("eu/a")
	if r := d.Snapshot().Region("eu"); r.Stopping || !r.Heard.Equal(start.Add(365*day)) || d.GrantOf("eu/a") == nil {
		t.Errorf("got %+v, want the age and grant of the last status, and no shutdown", r)
	}
	d.passDays(8)
	d.expect("")
}

// The state is from before the expiry, as release 0.6.0 also writes it afterwards.
func TestRestoredCertificateGainsNoRight(t *testing.T) {
	d := newAgingDirector(t)
	d.clock = start.Add(400 * day)
	d.restart(d.Memory())
	if d.hear(d.eu, "eu/a") || d.hear(d.eu, "eu/b") || d.validCert(d.eu.Cert.KeyID) != nil {
		t.Error("an expired certificate is trusted")
	}
	if held := d.localState().GetHeld(); len(held) > 0 {
		t.Errorf("%d expired records are passed on", len(held))
	}
	d.expect("eu/a us/a")
}

func TestRevokedRegionIsNotKept(t *testing.T) {
	for _, renewed := range []bool{false, true} {
		d := newAgingDirector(t)
		d.passDays(30, "eu", "us")
		id := d.eu
		if renewed {
			var err error
			if id, err = d.ca.Issue(fleet.Request{Role: fleet.RoleRegion, Name: "eu", Grant: id.Cert.Grant}, d.clock); err != nil {
				t.Fatal(err)
			}
			d.hear(id, "eu/b")
		}
		cert, _, _ := id.MarshalPEM()
		list, err := d.ca.Revoke(nil, [][]byte{cert}, d.clock)
		if err != nil {
			t.Fatal(err)
		}
		before := d.Memory()
		if err := d.Revoke(list.DER); err != nil {
			t.Fatal(err)
		}
		d.expect("us/a")
		d.restart(d.Memory())
		d.expect("us/a")
		d.restart(before, list.DER)
		d.expect("us/a")
	}
}

func TestReloadWithExpiredCertificate(t *testing.T) {
	d := newAgingDirector(t)
	d.passDays(1)
	o := d.opts
	if err := d.Reload(&o); err != nil {
		t.Errorf("with the same certificate: %v", err)
	}
	o.Identity = testIdentity(t, d.ca, fleet.RoleDirector, "d1")
	if d.Reload(&o) == nil {
		t.Error("another expired certificate passed as a renewal")
	}
}
