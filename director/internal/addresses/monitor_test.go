package addresses

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/resolver"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Check results. An address that is not listed in rig.results responds with 200.
var (
	refused    = Result{Reached: true, Err: errors.New("connection refused")}
	silent     = Result{Err: context.DeadlineExceeded} // returned after the timeout
	noRoute    = Result{NoRoute: true, Err: errors.New("network is unreachable")}
	badGateway = Result{Reached: true, Status: http.StatusBadGateway}
	notFound   = Result{Reached: true, Status: http.StatusNotFound}
	ok         = Result{Reached: true, Status: http.StatusOK}
)

const (
	a1, a2, a3 = "192.0.2.1", "192.0.2.2", "198.51.100.3"
	b1, b2     = "2001:db8::1", "2001:db8::2"
	nameTTL    = 10 * time.Second
)

func parse(all ...string) (out []netip.Addr) {
	for _, s := range all {
		out = append(out, netip.MustParseAddr(s))
	}
	return out
}

func endpoint(host string, addrs ...string) core.Endpoint {
	return core.Endpoint{Scheme: "https", Host: host, Port: 443, Addrs: parse(addrs...)}
}

// rig runs a monitor in virtual time, against a fake network and name server.
type rig struct {
	*Monitor
	t        *testing.T
	snapshot core.Snapshot
	grant    fleet.Grant

	mu              sync.Mutex
	results         map[string]Result
	records         []netip.Addr
	lookupErrs      map[resolver.Type]error
	checks, lookups int
	log             bytes.Buffer
}

// newRig describes the regions "eu" and, if it has endpoints, "us". The grant is that of eu's endpoints.
func newRig(t *testing.T, eu []core.Endpoint, us ...core.Endpoint) *rig {
	reports := []core.Report{{Status: &core.Status{Agent: "eu/a", Region: "eu", Endpoints: eu}}}
	if len(us) > 0 {
		reports = append(reports, core.Report{Status: &core.Status{Agent: "us/a", Region: "us", Endpoints: us}})
	}
	return &rig{
		t: t, snapshot: core.NewSnapshot(reports), grant: fleet.Grant{Endpoints: eu},
		results: map[string]Result{}, lookupErrs: map[resolver.Type]error{},
	}
}

func (r *rig) start(remembered map[string][]netip.Addr) *rig {
	r.Monitor = New(Options{
		Snapshot: func() core.Snapshot { return r.snapshot }, Grant: func(core.AgentID) *fleet.Grant { return &r.grant },
		Check: r.respond, Resolver: r, Remembered: remembered, Changed: func() {},
		Now: time.Now, Log: slog.New(slog.NewTextHandler(r, nil)), Registry: prometheus.NewRegistry(),
	})
	go func() { _ = r.Run(r.t.Context()) }()
	return r
}

func (r *rig) locked(do func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	do()
}

func (r *rig) Write(p []byte) (n int, err error) {
	r.locked(func() { n, err = r.log.Write(p) })
	return n, err
}

func (r *rig) respond(ctx context.Context, _ core.Endpoint, a netip.Addr) Result {
	result := ok
	r.locked(func() {
		r.checks++
		if x, listed := r.results[a.String()]; listed {
			result = x
		}
	})
	if result == silent {
		ctx, cancel := context.WithTimeout(ctx, controller.ProbeTimeout)
		defer cancel()
		<-ctx.Done()
	}
	return result
}

func (r *rig) Lookup(_ context.Context, _ string, t resolver.Type) (answer resolver.Answer, err error) {
	r.locked(func() {
		r.lookups++
		answer.TTL, err = nameTTL, r.lookupErrs[t]
		for _, a := range r.records {
			if err == nil && a.Is4() == (t == resolver.A) {
				answer.Addrs = append(answer.Addrs, a)
			}
		}
	})
	return answer, err
}

func (r *rig) set(result Result, addrs ...string) {
	r.locked(func() {
		for _, a := range addrs {
			r.results[a] = result
		}
	})
}

func (r *rig) setRecords(addrs ...string) { r.locked(func() { r.records = parse(addrs...) }) }

func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (r *rig) served() []core.Endpoint { return r.Apply(r.snapshot).Regions()[0].Endpoints }

// expect advances time, then checks the addresses served for eu.
func (r *rig) expect(after time.Duration, want ...string) {
	r.t.Helper()
	advance(after)
	var got []netip.Addr
	for _, e := range r.served() {
		got = append(got, e.Addrs...)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.t.Errorf("after %v: serves %v, want %v; states: %v", after, got, want, r.List("eu"))
	}
}

// TestDeadAddressIsWithdrawn covers each kind of failure in each family, at every phase of the check schedule.
func TestDeadAddressIsWithdrawn(t *testing.T) {
	for _, failure := range []Result{refused, silent, noRoute, badGateway, notFound} {
		for phase := time.Millisecond; phase < time.Second; phase += 125 * time.Millisecond {
			virtualtime.Test(t, func(t *testing.T) {
				r := newRig(t, []core.Endpoint{endpoint("eu.test", a1, a2, b1, b2)}).start(nil)
				r.expect(3*time.Second+phase, a1, a2, b1, b2)
				r.set(failure, a1, b2)
				r.expect(2700*time.Millisecond, a2, b1)
				for range 4 {
					if a := r.Next("eu", r.snapshot.Regions()[0].Endpoints[0]).String(); a != a2 && a != b1 {
						t.Errorf("the region is probed at the dead address %s", a)
					}
				}
				if s := r.Summary("eu"); s != (Summary{}) {
					t.Errorf("dead addresses count against a region that works: %+v", s)
				}
				r.expect(time.Minute, a2, b1)
				r.set(ok, a1, b2)
				r.expect(2*time.Second, a1, a2, b1, b2)
			})
		}
	}
}

func TestWithdrawalIsReported(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, []core.Endpoint{endpoint(a1, a1, a2)})
		r.set(refused, a1)
		r.start(nil).expect(time.Minute, a2)
		if got := r.served()[0].Host; got != a2 {
			t.Errorf("the endpoint's URL names %s", got)
		}
		if got := r.List("eu")[0]; got.State != Down || !strings.Contains(got.Reason, "connection refused") {
			t.Errorf("listed as %+v", got)
		}
		r.locked(func() {
			if text := r.log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "address="+a1) {
				t.Errorf("want one line about %s, got:\n%s", a1, text)
			}
			if r.checks > 210 { // 1.3 a second for one address and 2 for the other
				t.Errorf("%d checks in a minute", r.checks)
			}
		})
		down := r.metrics.state.WithLabelValues("eu", "https://"+a1+":443", a1, "down")
		if n := testutil.CollectAndCount(r.metrics.state); n != 2 || testutil.ToFloat64(down) != 1 {
			t.Errorf("%d series, down is %v", n, testutil.ToFloat64(down))
		}
	})
}

// TestFailOpen covers the failures that must not withdraw an address, and their nearest counterparts that must.
func TestFailOpen(t *testing.T) {
	dual := []core.Endpoint{endpoint("eu.test", a1, b1)}
	us := []core.Endpoint{endpoint("us.test", a3, b2)}
	for name, c := range map[string]struct {
		eu, us    []core.Endpoint
		fromStart bool
		failure   Result
		dead      []string
		want      []string
		summary   Summary // any positive Failures is written as 1
	}{
		"no IPv6 route":                {eu: dual, fromStart: true, failure: noRoute, dead: []string{b1}, want: []string{a1, b1}},
		"IPv6 is filtered":             {eu: dual, fromStart: true, failure: silent, dead: []string{b1}, want: []string{a1, b1}},
		"IPv6 route is lost":           {eu: dual, failure: noRoute, dead: []string{b1}, want: []string{a1, b1}},
		"IPv6 is silent everywhere":    {eu: dual, us: us, failure: silent, dead: []string{b1, b2}, want: []string{a1, b1}},
		"no IPv4 route":                {eu: dual, us: us, failure: noRoute, dead: []string{a1, a3}, want: []string{a1, b1}},
		"IPv6 is silent in one region": {eu: dual, us: us, failure: silent, dead: []string{b1}, want: []string{a1}},
		"the only IPv6 address dies":   {eu: dual, failure: silent, dead: []string{b1}, want: []string{a1}},
		"IPv6 refuses from the start":  {eu: dual, fromStart: true, failure: refused, dead: []string{b1}, want: []string{a1}},
		"a region's last IPv4 address": {eu: dual, us: us, failure: refused, dead: []string{a1}, want: []string{b1}},
		"the fleet's last IPv4":        {eu: dual, failure: refused, dead: []string{a1}, want: []string{a1, b1}},
		"the path is not forwarded":    {eu: dual, fromStart: true, failure: notFound, dead: []string{a1, b1}, want: []string{a1, b1}},
		"all addresses die": {
			eu: dual, us: us, failure: refused, dead: []string{a1, b1}, want: []string{a1, b1}, summary: Summary{Failures: 1, Stopped: true},
		},
		"IPv6-only region without a route": {
			eu: []core.Endpoint{endpoint("eu.test", b1)}, us: us, failure: noRoute, dead: []string{b1, b2}, want: []string{b1}, summary: Summary{NoRoute: true},
		},
		"second endpoint dies": {
			eu: []core.Endpoint{endpoint("eu.test", a1), endpoint("spare.test", a2)}, failure: refused, dead: []string{a2}, want: []string{a1},
		},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				r := newRig(t, c.eu, c.us...)
				if c.fromStart {
					r.set(c.failure, c.dead...)
				}
				r.start(nil)
				advance(3 * time.Second)
				r.set(c.failure, c.dead...)
				r.expect(3*time.Second, c.want...)
				r.expect(time.Minute, c.want...)
				got := r.Summary("eu")
				if got.Failures = min(got.Failures, 1); got != c.summary {
					t.Errorf("summary %+v, want %+v", got, c.summary)
				}
			})
		})
	}
}

// TestLastWorkingAddressStays checks that an address that died earlier does not return when the last one fails.
func TestLastWorkingAddressStays(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, []core.Endpoint{endpoint("eu.test", a1, a2)})
		r.set(refused, a1)
		r.start(nil).expect(3*time.Second, a2)
		r.set(refused, a2)
		r.expect(time.Minute, a2)
	})
}

func TestAnAddressThatHasJustPassedIsNotCalledFailing(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, []core.Endpoint{endpoint("eu.test", a1)})
		r.set(refused, a1)
		r.start(nil).expect(time.Minute, a1)
		r.set(ok, a1)
		var seen []string
		for range 30 {
			a := r.List("eu")[0]
			seen = append(seen, fmt.Sprint(a.State, ": ", a.Reason))
			advance(tick / 2)
		}
		want := []string{
			"failing: not withdrawn until another address passes a check: connection refused",
			"unverified: not confirmed yet: it has passed 1 of 2 checks in a row", "up: ",
		}
		if seen = slices.Compact(seen); !slices.Equal(seen, want) {
			t.Errorf("got %q", seen)
		}
	})
}

func TestNameIsFollowed(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, []core.Endpoint{endpoint("lb.test")})
		r.setRecords(a2, a1, a1, b1, "0.0.0.0", "169.254.0.1", "224.0.0.1")
		r.start(nil).expect(time.Millisecond, a1, a2, b1)

		r.setRecords(a3, b2)
		r.expect(nameTTL-time.Second, a1, a2, b1)
		r.expect(time.Second+tick, a3, b2)
		r.locked(func() {
			if r.lookups != 4 {
				t.Errorf("%d queries in two TTLs, want two per family", r.lookups)
			}
		})

		r.setRecords(a1, b1) // the load balancer moves before the TTL expires
		r.set(refused, a3, b2)
		r.expect(2*time.Second, a1, b1)

		r.setRecords(a2)
		r.locked(func() { r.lookupErrs[resolver.AAAA] = errors.New("response code SERVFAIL") })
		r.expect(nameTTL+tick, a2, b1)
		r.locked(func() { r.lookupErrs[resolver.A] = errors.New("response code SERVFAIL") })
		r.expect(time.Hour/10, a2, b1)
		if got := r.Warnings(); len(got) != 1 || !strings.Contains(got[0], "lb.test") || !strings.Contains(got[0], "SERVFAIL") {
			t.Errorf("warnings %q", got)
		}

		r.setRecords() // the name no longer exists
		r.locked(func() { clear(r.lookupErrs) })
		r.expect(time.Minute, a2, b1)
		r.setRecords(a1)
		r.expect(minRefresh+tick, a1)
		if got := r.Warnings(); len(got) != 0 {
			t.Errorf("warnings %q", got)
		}

		restarted := newRig(t, []core.Endpoint{endpoint("lb.test")}).start(r.Resolved())
		restarted.expect(time.Hour/10, a1)
	})
}

func TestNameIsLimitedToGrant(t *testing.T) {
	for name, c := range map[string]struct {
		grant fleet.Grant
		want  []string
	}{
		"name":       {fleet.Grant{Endpoints: []core.Endpoint{endpoint("lb.test")}}, []string{a1, a2, a3}},
		"address":    {fleet.Grant{Endpoints: []core.Endpoint{endpoint("lb.test", a2)}}, []string{a2}},
		"block":      {fleet.Grant{Endpoints: []core.Endpoint{endpoint("lb.test")}, Prefixes: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}}, []string{a1, a2}},
		"other name": {fleet.Grant{Endpoints: []core.Endpoint{endpoint("other.test")}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				r := newRig(t, []core.Endpoint{endpoint("lb.test")})
				r.grant = c.grant
				r.setRecords(a1, a2, a3)
				r.start(nil).expect(100*time.Millisecond, c.want...)
				if got := r.List("eu"); len(got) != 3 || (got[2].State == Refused) != (len(c.want) < 3) {
					t.Errorf("states %v", got)
				}
				r.locked(func() {
					if r.checks != len(c.want) {
						t.Errorf("%d checks, want one per granted address", r.checks)
					}
				})
				if r.setRecords("203.0.113.1"); name != "name" {
					r.expect(2*nameTTL, c.want...) // the last granted addresses stay
				}
			})
		})
	}
}

// TestLargeName checks that a name's addresses fit a gossip record, and that live ones replace dead ones.
func TestLargeName(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var v4, v6 []string
		for i := 1; i <= 40; i++ {
			v4, v6 = append(v4, fmt.Sprint("192.0.2.", i)), append(v6, fmt.Sprint("2001:db8::", i))
		}
		r := newRig(t, []core.Endpoint{endpoint("lb.test")})
		r.setRecords(append(v6, v4...)...)
		r.set(refused, v4[0])
		r.start(nil).expect(3*time.Second, append(v4[1:5:5], v6[:4]...)...)
		if n := len(r.List("eu")); n != 2*maxPerFamily {
			t.Errorf("%d addresses are checked", n)
		}
	})
}

func TestNameOfADrainedRegionMayDisappear(t *testing.T) {
	for isDrained, want := range map[bool]int{false: 1, true: 0} {
		virtualtime.Test(t, func(t *testing.T) {
			r := newRig(t, []core.Endpoint{endpoint("lb.test")})
			r.snapshot.Reports[0].Status.LastingDrain = isDrained
			r.setRecords(a1)
			r.start(nil).expect(time.Millisecond, a1)
			r.setRecords()
			r.expect(time.Minute, a1)
			if got := r.Warnings(); len(got) != want {
				t.Errorf("drained %v: warnings %q", isDrained, got)
			}
		})
	}
}
