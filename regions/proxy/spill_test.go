package proxy_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/placement/place/placetest"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// fakeSpiller is a Spiller that cycles through regions and records the outcomes.
type fakeSpiller struct {
	placetest.NoTargets
	mu    sync.Mutex
	urls  []string
	asked int
	open  int
	ends  []core.Outcome
	knows bool
}

func (e *fakeSpiller) Knows(core.ModelName) bool { return e.knows }

func (e *fakeSpiller) Spill(_ time.Time, req core.Query, _ bool) (place.SpillLease, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if len(e.urls) == 0 || slices.Contains(req.ExcludedRegions, "there") {
		return nil, false
	}
	to, err := core.ParseEndpoint(e.urls[e.asked%len(e.urls)])
	if err != nil {
		return nil, false
	}
	e.asked++
	e.open++
	return &ticket{e: e, to: to}, true
}

func (e *fakeSpiller) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	lease, ok := e.Spill(now, req, true)
	return &place.QueueLease{SpillLease: lease}, ok
}

type ticket struct {
	e  *fakeSpiller
	to core.Endpoint
}

func (l *ticket) Region() core.RegionID { return "there" }
func (*ticket) Uploaded(time.Time)      {}

func (l *ticket) Endpoint() core.Endpoint { return l.to }
func (l *ticket) Done(_ time.Time, out core.Outcome) {
	l.e.mu.Lock()
	defer l.e.mu.Unlock()
	l.e.open--
	l.e.ends = append(l.e.ends, out)
}

// check compares the ends of the leases, which must all have been returned.
func (e *fakeSpiller) check(t *testing.T, want ...core.End) {
	t.Helper()
	e.mu.Lock()
	defer e.mu.Unlock()
	var got []core.End
	for _, out := range e.ends {
		got = append(got, out.End)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || e.open != 0 {
		t.Errorf("leases ended as %v, %d are open; want %v", got, e.open, want)
	}
}

func withSpiller(e *fakeSpiller) func(*options) {
	return func(o *options) { o.Spill = e }
}

func TestSpillGoesOneHop(t *testing.T) {
	var heard http.Header
	var path string
	there := newRig(t, func(o *options) { o.Region = "there" }, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		heard, path = r.Header.Clone(), r.URL.String()
		echo("there")(w, r)
	}))
	to := &fakeSpiller{urls: []string{there.url}}
	here := newRig(t, withSpiller(to)) // no pods
	res, text, err := here.post("/v2/models/llama/generate?x=1", "{}", "Authorization", "Bearer k")
	if err != nil || res.StatusCode != http.StatusOK || text != "there:2" {
		t.Fatalf("got %v %q %v", res, text, err)
	}
	if got := res.Header.Values(proxy.RegionHeader); len(got) != 1 || got[0] != "there" {
		t.Errorf("%s is %q, want the region that answered", proxy.RegionHeader, got)
	}
	if path != "/v2/models/llama/generate?x=1" || heard.Get("Authorization") != "Bearer k" {
		t.Errorf("the remote pod received %s %v", path, heard)
	}
	if heard.Get(proxy.SpillHeader) != "" {
		t.Errorf("the remote pod received the gateway-only header %s", proxy.SpillHeader)
	}
	here.ended(core.EndServed, 1)
	to.check(t, core.EndServed)
	if out := to.ends[0]; !out.SawBytes || out.TTFT <= 0 || out.Took < out.TTFT {
		t.Errorf("outcome %+v does not add up", out)
	}
	if len(here.observations()) != 0 {
		t.Errorf("saw %v here, where there is no pod", here.observations())
	}
	for name, g := range map[string]*rig{"out": here, "in": there} {
		if got := g.metric("rhumb_proxy_spilled_total"); len(got) != 1 || got[0] != 1 {
			t.Errorf("%s: spilled %v, want 1", name, got)
		}
	}
	if got := here.metric("rhumb_proxy_spilled_bytes_total"); !slices.Equal(got, []float64{float64(len(text)), float64(len("{}"))}) {
		t.Errorf("received and sent %v bytes", got)
	}
}

func TestSpillNeverLoops(t *testing.T) {
	toHere, toThere := &fakeSpiller{}, &fakeSpiller{}
	here, there := newRig(t, withSpiller(toThere)), newRig(t, withSpiller(toHere))
	toHere.urls, toThere.urls = []string{here.url}, []string{there.url}
	res, text, err := here.post("/v2/models/llama/generate", "{}")
	if err != nil || res.StatusCode != http.StatusNotFound {
		t.Fatalf("got %v %q %v, want the other region's 404", res, text, err)
	}
	if toThere.asked != 1 || toHere.asked != 0 {
		t.Errorf("spilled %d times locally and %d remotely, want 1 and 0", toThere.asked, toHere.asked)
	}
	toThere.check(t, core.EndServed)
}

func TestRefusals(t *testing.T) {
	// No pod takes anything, and there is nowhere to spill.
	g := newRig(t, withSpiller(&fakeSpiller{}), startPod(t, echo("a")))
	g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.LosingRequests})
	res, text, err := g.post("/v2/models/llama/generate", "{}")
	if err != nil || res.StatusCode != http.StatusServiceUnavailable || res.Header.Get("Retry-After") == "" {
		t.Errorf("no pod: got %v %q %v, want 503 and Retry-After", res, text, err)
	}
	res, text, err = g.post("/v2/models/nope/generate", "{}", "Test-Model", "nope")
	if want := `{"error":"Request for unknown model: 'nope' is not found"}`; err != nil || res.StatusCode != http.StatusNotFound || text != want {
		t.Errorf("unknown model: got %v %q %v, want 404 %s", res, text, err, want)
	}
	if got := res.Header.Get("Content-Type"); got != "application/json" {
		t.Errorf("Content-Type %q", got)
	}
	g.ended(core.EndNotStarted, 1) // the unknown model has no label of its own
}

func TestSpillIsTriedElsewhereBeforeTheFirstByte(t *testing.T) {
	there := newRig(t, nil, startPod(t, echo("there")))
	to := &fakeSpiller{urls: []string{"http://" + refusingAddr(t), there.url}}
	here := newRig(t, withSpiller(to), refusingAddr(t))
	res, text, err := here.post("/v2/models/llama/generate", "{}")
	if err != nil || res.StatusCode != http.StatusOK || text != "there:2" {
		t.Fatalf("got %v %q %v", res, text, err)
	}
	here.ended(core.EndServed, 1)
	to.check(t, core.EndPodLost, core.EndServed)
}

// TestAModelOfOtherRegionsIsNotUnknown tells unavailable from unknown.
func TestAModelOfOtherRegionsIsNotUnknown(t *testing.T) {
	for knows, status := range map[bool]int{true: http.StatusServiceUnavailable, false: http.StatusNotFound} {
		g := newRig(t, withSpiller(&fakeSpiller{knows: knows}))
		res, text, err := g.post("/v2/models/llama/generate", "{}")
		if err != nil || res.StatusCode != status || (res.Header.Get("Retry-After") != "") != knows {
			t.Errorf("known elsewhere %v: got %v %q %v, want %d", knows, res, text, err, status)
		}
	}
}

// TestAllPodsGoneAtOnce is the moment after a region's pods have crashed, before
// the probes know: refusals are not counted as replays.
func TestAllPodsGoneAtOnce(t *testing.T) {
	there := newRig(t, nil, startPod(t, echo("there")))
	to := &fakeSpiller{urls: []string{there.url}}
	here := newRig(t, withSpiller(to), refusingAddr(t), refusingAddr(t), refusingAddr(t), refusingAddr(t))
	res, text, err := here.post("/v2/models/llama/generate", "{}")
	if err != nil || res.StatusCode != http.StatusOK || text != "there:2" {
		t.Fatalf("got %v %q %v", res, text, err)
	}
	to.check(t, core.EndServed)
}

func TestSpilledStreamThatIsCutNeverLooksComplete(t *testing.T) {
	words := make(chan string)
	there := newRig(t, nil, startPod(t, stepPod(words, nil)))
	to := &fakeSpiller{urls: []string{there.url}}
	here := newRig(t, withSpiller(to))
	go func() { words <- "one"; words <- "cut" }()
	_, text, err := here.post("/v2/models/llama/generate_stream", "{}")
	wantTerminal(t, text, err)
	if !strings.Contains(text, "one") {
		t.Errorf("the event before the cut is missing: %q", text)
	}
	// The peer reported the failure in a complete response.
	here.ended(core.EndPodError, 1)
	to.check(t, core.EndPodError)
}

func TestSpillOverTLS(t *testing.T) {
	proto := ""
	there := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		proto = r.Proto
		echo("there")(w, r)
	}))
	there.EnableHTTP2 = true
	there.StartTLS()
	t.Cleanup(there.Close)
	to := &fakeSpiller{urls: []string{there.URL}}
	here := newRig(t, func(o *options) {
		o.Spill = to
		o.SpillTLS = &tls.Config{RootCAs: x509.NewCertPool()}
		o.SpillTLS.RootCAs.AddCert(there.Certificate())
	})
	res, text, err := here.post("/v2/models/llama/generate", "{}")
	if err != nil || res.StatusCode != http.StatusOK || text != "there:2" || proto != "HTTP/2.0" {
		t.Fatalf("got %v %q %v by %s", res, text, err, proto)
	}
	here.ended(core.EndServed, 1)
	to.check(t, core.EndServed)
}

// TestResumeCountIsReported checks the Rhumb-Resumed count, locally and through spillover.
func TestResumeCountIsReported(t *testing.T) {
	for _, c := range []struct {
		verb, stream string
		spilled      bool
	}{
		{"generate_stream", "true", false},
		{"generate", "false", false},
		{"generate_stream", "true", true},
		{"generate", "false", true},
	} {
		pods, addrs := startTritons(t, 2)
		there := newRig(t, func(o *options) { withResume(t)(o); o.Region = "there" }, addrs...)
		there.setFingerprints(2)
		asked := there
		if c.spilled {
			asked = newRig(t, func(o *options) {
				withResume(t)(o)
				o.Spill = &fakeSpiller{urls: []string{there.url}}
			})
		}
		var crash sync.WaitGroup
		crash.Go(func() {
			rhumbtest.Eventually(t, patience, func() bool { return len(there.observations()) > 0 }, "a pod writes")
			pods[there.observations()[0][0]-'a'].Crash()
		})
		res, text, err := asked.post("/v2/models/llama/"+c.verb, fmt.Sprintf(`{"text_input":"x","parameters":{"stream":%s,"max_tokens":100}}`, c.stream))
		crash.Wait()
		if got := res.Trailer.Get(proxy.ResumedHeader) + res.Header.Get(proxy.ResumedHeader); err != nil || got != "1" {
			t.Errorf("%s, spilled %v: %v, resumed %q: %s", c.verb, c.spilled, err, got, text)
		}
	}
}
