package node

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/internal/probeclient"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// With an expired certificate, a region passes probes if and only if it says that it is ready.
func TestProbesWithExpiredCertificates(t *testing.T) {
	m := newMembers(t)
	serve := func(ready int) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.URL.Path == readyPath:
				w.WriteHeader(ready)
			case r.URL.Path != probeclient.LivePath || ready == http.StatusNotFound:
				http.NotFound(w, r) // as an agent responds to a probe that it cannot verify
			}
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	ready, later := serve(http.StatusOK), 2*time.Hour // the fleet's CA, and so the director, is valid for an hour
	secure := httptest.NewUnstartedServer(nil)
	secure.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	secure.StartTLS()
	defer secure.Close()
	afterTLSExpiry := &tls.Config{Time: func() time.Time { return secure.Certificate().NotAfter.Add(time.Hour) }}
	for _, c := range []struct {
		name, url              string
		now, expiry            time.Duration // relative to the start of the test
		silenced, passes, kept bool
	}{
		{"the region's certificate expired", ready, 0, -time.Hour, true, true, true},
		{"the director's certificate expired", ready, later, 2 * later, true, true, true},
		{"the region has no pods", serve(http.StatusBadRequest), 0, -time.Hour, true, false, true},
		{"the gateway's certificate expired too", secure.URL, 0, -time.Hour, true, false, true},
		{"another server has the address", serve(http.StatusNotFound), 0, -time.Hour, true, false, false},
		{"the region is unreachable", refusingEndpoint(t), 0, -time.Hour, true, false, false},
		{"the region fell silent long before the expiry", ready, 0, -time.Hour, false, false, false},
		{"no certificate expired", ready, 0, time.Hour, false, false, false},
	} {
		start := time.Now()
		p, as := newProber(m, new(net.Dialer).DialContext, func() {})
		p.now, as.regionExpiry = func() time.Time { return start.Add(c.now) }, start.Add(c.expiry)
		p.client, as.silenced = probeclient.New(new(net.Dialer).DialContext, afterTLSExpiry), c.silenced
		r := regionAt(t, "eu", c.url)
		r.Heard = start.Add(-time.Hour)
		p.probe(t.Context(), &r)
		if as.kept.Load() != c.kept {
			t.Errorf("%s: kept = %v", c.name, !c.kept)
		}
		if got, want := p.all()[0].Expired, c.silenced && c.expiry < 0; got != want {
			t.Errorf("%s: expired = %v", c.name, got)
		}
		if got := p.all()[0]; (got.Answered == 1) != c.passes || as.heard.Load() != 0 {
			t.Errorf("%s: probe %+v and %d statuses, want passes = %v and no status", c.name, got, as.heard.Load(), c.passes)
		}
	}
}

func TestExpiredDirectorSignsNoProbe(t *testing.T) {
	gateway := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == challenge.Path {
			t.Error("got a signed probe, which an agent would log as refused")
		}
	}))
	defer gateway.Close()
	p, as := newProber(newMembers(t), new(net.Dialer).DialContext, func() {})
	p.now = func() time.Time { return as.id.Cert.NotAfter.Add(time.Second) }
	p.probe(t.Context(), new(regionAt(t, "eu", gateway.URL)))
}

func TestDirectorAnswersAfterRestartWithExpiredCertificates(t *testing.T) {
	m := newMembers(t)
	gateway := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer gateway.Close()
	o := m.options()
	o.StateFile = filepath.Join(t.TempDir(), "state")
	o.Gossip.StageFile = filepath.Join(filepath.Dir(o.StateFile), "stage")
	if err := os.WriteFile(filepath.Join(filepath.Dir(o.StateFile), renewal.JoinFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	d := m.director(o)
	m.agentAt("eu-west", dublin, &regionAt(t, "eu-west", gateway.URL).Endpoints[0], serves("llama", 8, 0))
	answers := func() bool { return d.Ready() == nil && d.addr("llama.inference.test", "8.8.8.0/24") == "127.0.0.1" }
	rhumbtest.Eventually(t, waitLimit, answers, "the director answers")
	for _, days := range []int{400, 7300} {
		d.stop()
		if err := d.end(); err != nil {
			t.Fatal(err)
		}
		o.Registry, o.Now = nil, func() time.Time { return time.Now().AddDate(0, 0, days) }
		d = m.director(o)
		rhumbtest.Eventually(t, waitLimit, func() bool {
			probes := d.prober.all()
			return len(probes) == 1 && probes[0].Answered > 0 && answers()
		}, "the restarted director probes the region and answers")
		warnings := strings.Join(d.certificateWarnings(), "\n")
		if !strings.Contains(warnings, "of ns1 expired") || !strings.Contains(warnings, "of eu-west/a expired") || !strings.Contains(warnings, renewal.Joined.CA()) {
			t.Errorf("day %d: warnings %q, want both members and the remedy for joined machines", days, warnings)
		}
	}
}

func TestDescribeHealth(t *testing.T) {
	v, later := &director.Verdict{State: director.Ready, Reason: "reason"}, epoch.Add(time.Hour)
	serving := &core.Region{Heard: epoch, Models: []core.ModelStatus{serves("llama", 8, 0)}}
	empty := &core.Region{Heard: later, Models: []core.ModelStatus{serves("llama", 0, 0)}}
	for _, c := range []struct {
		region      *core.Region
		own, theirs time.Time
		want        string
	}{
		{serving, later, later, "reason"},
		{empty, later, later, "reason, but no pod takes requests"},
		{serving, later, epoch, "the region's certificate expired at 2026-01-02T03:04:05Z: reason"},
		{serving, epoch, later, "this director's certificate expired at 2026-01-02T03:04:05Z: reason"},
	} {
		if got := describeHealth(v, c.region, findExpired(c.own, c.theirs, later), later); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestHiddenModels(t *testing.T) {
	zone := dnsserver.Zone{Name: "inference.test", Static: []string{"llama 60 IN A 192.0.2.1", `qwen 60 IN TXT "x"`, "www 60 IN CNAME other.test."}}
	got := hiddenModels(overridingRecords(&zone), map[string]core.ModelName{"llama": "Llama", "qwen": "qwen"})
	if len(got) != 1 || !strings.Contains(got[0], `static A record "llama" replaces the routed answer for model Llama`) {
		t.Errorf("got %q, want one warning about llama", got)
	}
}

func TestReadiness(t *testing.T) {
	r := newRig(t)
	n := &Node{loop: r.planLoop}
	if r.after(0); n.checkReadiness() == nil {
		t.Error("ready without any region")
	}
	r.region("eu-west", dublin, serves("llama", 8, 0))
	addrs := r.reports["eu-west"].Status.Endpoints[0].Addrs
	r.publish("eu-west", func(s *core.Status) { s.Endpoints[0].Addrs = nil })
	if r.after(time.Second); n.Ready() != nil || n.checkReadiness() == nil {
		t.Errorf("before the endpoint's name is resolved: healthz %v, readyz %v; want only readyz to fail", n.Ready(), n.checkReadiness())
	}
	r.publish("eu-west", func(s *core.Status) { s.Endpoints[0].Addrs = addrs })
	if r.after(time.Second); n.checkReadiness() != nil {
		t.Errorf("not ready with an address: %v", n.checkReadiness())
	}
}

func TestLostRegionIsAWarning(t *testing.T) {
	var log strings.Builder
	r := newRig(t).region("eu-west", dublin, serves("llama", 8, 0))
	r.log = slog.New(slog.NewJSONHandler(&log, nil))
	r.after(0)
	r.probe("eu-west", 5, 0)
	r.after(time.Minute)
	if want := `"level":"WARN","msg":"region health verdict changed","region":"eu-west","from":"ready","to":"lost"`; !strings.Contains(log.String(), want) || strings.Count(log.String(), "WARN") != 1 {
		t.Errorf("log:\n%s\nwant one warning with %s", &log, want)
	}
}
