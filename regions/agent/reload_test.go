package agent

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// pepper of these tests' API keys.
var pepper = bytes.Repeat([]byte{5}, keyring.HashSize)

// newKey makes an API key.
func newKey(t *testing.T, k keyring.Key) (string, keyring.Key) {
	t.Helper()
	token, k, err := keyring.Make(pepper, k)
	if err != nil {
		t.Fatal(err)
	}
	return token, k
}

func newRing(t *testing.T, keys ...keyring.Key) *keyring.Ring {
	t.Helper()
	r, err := keyring.New(pepper, keys)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// requestLog captures the log and remembers the client of the last request.
type requestLog struct {
	mu     sync.Mutex
	lines  int
	client string
}

// Write implements io.Writer for slog's JSON handler.
func (j *requestLog) Write(line []byte) (int, error) {
	var seen struct{ Msg, Client string }
	if err := json.Unmarshal(line, &seen); err != nil {
		return 0, err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if seen.Msg == "request" {
		j.lines, j.client = j.lines+1, seen.Client
	}
	return len(line), nil
}

func (j *requestLog) last() (lines int, client string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.lines, j.client
}

// behavior is the externally visible behavior that a reload can change.
type behavior struct {
	Serial       int64 // of the gateway's certificate
	Bare, Keyed  int   // answers without a key and with one
	Large        int   // the answer to a large body
	Client       string
	Admin        int // the answer of the admin API without a token
	Linger, Last time.Duration
}

// secure is a site whose gateway serves TLS.
type secure struct {
	*site
	log   *requestLog
	token string
}

// sendRequests sends a request on a connection of its own.
func (s *secure) sendRequests(body string, keyed bool) (status int, serial int64) {
	s.t.Helper()
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // the test looks at the certificate itself
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.secureURL("/v2/models/llama/generate"), strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header.Set("X-Forwarded-For", "192.0.2.77")
	if keyed {
		req.Header.Set("Authorization", "Bearer "+s.token)
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		s.t.Fatal(err)
	}
	_, err = io.Copy(io.Discard, res.Body)
	if err := errors.Join(err, res.Body.Close()); err != nil {
		s.t.Fatal(err)
	}
	return res.StatusCode, res.TLS.PeerCertificates[0].SerialNumber.Int64()
}

func (s *secure) secureURL(path string) string { return "https://" + s.Addrs()[0].String() + path }

// now observes the agent's current behavior.
func (s *secure) now() behavior {
	s.t.Helper()
	var m behavior
	m.Bare, _ = s.sendRequests(unaryPrompt("", 1), false)
	m.Large, _ = s.sendRequests(unaryPrompt(strings.Repeat("x", 4<<10), 1), true)
	before, _ := s.log.last()
	m.Keyed, m.Serial = s.sendRequests(unaryPrompt("", 1), true)
	rhumbtest.Eventually(s.t, testTimeout, func() bool {
		n, client := s.log.last()
		m.Client = client
		return n > before
	}, "the request is in the log")
	m.Admin, _ = s.get(s.adminURL("/api/v1/pods"))
	f := s.shutdown.Load()
	m.Linger, m.Last = f.linger, f.grace
	return m
}

// secured starts an agent that serves TLS with certificate 1 to everybody, and
// gives options that differ in all that a reload can change.
func secured(t *testing.T) (s *secure, before, after Options) {
	t.Helper()
	m := newMembers(t)
	before, pods := m.options("eu-west", "llama")
	log := &requestLog{}
	before.TLS, before.Logger = rhumbtest.Certificate(t, 1), slog.New(slog.NewJSONHandler(log, nil))
	s = &secure{site: m.start(before, pods), log: log}
	after = before
	after.TLS, after.Linger, after.Grace = rhumbtest.Certificate(t, 2), 111*time.Millisecond, testTimeout+time.Second
	after.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	after.Limits.Body = 1 << 10
	after.Admin.Token = "secret"
	token, k := newKey(t, keyring.Key{ID: "team-a"})
	s.token, after.Keys = token, newRing(t, k)
	return s, before, after
}

func TestReloadChangesAll(t *testing.T) {
	t.Parallel()
	s, o, changed := secured(t)
	before := behavior{Serial: 1, Bare: 200, Keyed: 200, Large: 200, Client: "127.0.0.1", Admin: 200, Linger: o.Linger, Last: o.Grace}
	after := behavior{Serial: 2, Bare: 401, Keyed: 200, Large: 413, Client: "192.0.2.77", Admin: 401, Linger: changed.Linger, Last: changed.Grace}
	if got := s.now(); got != before {
		t.Fatalf("at the start %+v\nwant %+v", got, before)
	}
	if err := s.Reload(changed); err != nil {
		t.Fatal(err)
	}
	if got := s.now(); got != after {
		t.Errorf("reloaded %+v\nwant %+v", got, after)
	}
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	if got := s.now(); got != before {
		t.Errorf("and back %+v\nwant %+v", got, before)
	}
}

// TestReloadChangesNothing checks that one invalid or non-reloadable option
// rejects the whole reload.
func TestReloadChangesNothing(t *testing.T) {
	t.Parallel()
	s, _, changed := secured(t)
	before := s.now()
	another := newMembers(t)
	for want, spoil := range map[string]func(*Options){
		"only a restart can switch TLS on":          func(o *Options) { o.TLS = nil },
		"at least one endpoint":                     func(o *Options) { o.Endpoints = nil },
		"at least one discovery source is required": func(o *Options) { o.Sources = nil },
		"without TLS and a token":                   func(o *Options) { o.Admin.Listen = "0.0.0.0:8088" },
		"only a restart can switch TLS":             func(o *Options) { o.Admin.TLS = o.TLS },
		"can change the admin listener":             func(o *Options) { o.Admin.Listen = "127.0.0.1:1" },
		"can change the region":                     func(o *Options) { o.Location.Lat++ },
		"does not allow the endpoint":               func(o *Options) { o.Endpoints = append(o.Endpoints[:1:1], endpointOf("us-east")) },
		"9 addresses, at most 8":                    func(o *Options) { o.Endpoints = []core.Endpoint{{Host: "lb.test", Addrs: make([]netip.Addr, 9)}} },
		"can change canaries, the region":           func(o *Options) { o.Canary.Every, o.Region = o.Canary.Every+1, "us-east" },
		"can change gateway listeners":              func(o *Options) { o.Listen = []string{"127.0.0.1:1"} },
		"can change standalone mode":                func(o *Options) { o.Standalone = true },
		"can change which pod ports":                func(o *Options) { o.Upstream.TLS = o.TLS },
		"unknown balancing algorithm \"random\"":    func(o *Options) { o.Models = []Model{{Name: "llama", Balance: "random"}} },
		"can change request header limits":          func(o *Options) { o.Head.Size++ },
		"can change the connect timeout":            func(o *Options) { o.Limits.Dial++ },
		"can change canaries":                       func(o *Options) { o.Canary.Every++ },
		"can change slot learning":                  func(o *Options) { o.FixedSlots = true },
		"can change health checks":                  func(o *Options) { o.Probe.Interval++ },
		"can change the member name":                func(o *Options) { o.Gossip.Name = "eu-west/agent-2" },
		"can change the gossip addresses":           func(o *Options) { o.Gossip.Bind = netip.MustParseAddrPort("127.0.0.1:1") },
		"can change gossip encryption":              func(o *Options) { o.Gossip.Keys = nil },
		"can change the gossip label":               func(o *Options) { o.Gossip.Label = "other" },
		"can change the status retention period":    func(o *Options) { o.Gossip.Forget++ },
		"can change the fleet CA certificate":       func(o *Options) { o.Gossip.Roots = fleet.NewRoots(another.fleet) },
		"can change the certificate's role or name": func(o *Options) {
			o.Gossip.Identity = another.gossip("x", fleet.Request{Role: fleet.RoleRegion, Name: "x", Grant: fleet.Grant{Endpoints: o.Endpoints}}).Identity
		},
	} {
		o := changed
		spoil(&o)
		if err := s.Reload(o); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "region eu-west") {
			t.Errorf("error %v, want one with %q", err, want)
		}
		if f := s.shutdown.Load(); f.linger != before.Linger {
			t.Errorf("%s: the rejected reload changed behavior", want)
		}
	}
	if got := s.now(); got != before {
		t.Errorf("after bad reloads %+v\nwant %+v", got, before)
	}
}

// TestReloadKnowsEveryOption requires every Options field to be classified as
// reloaded, compared or ignored.
func TestReloadKnowsEveryOption(t *testing.T) {
	known := map[string]bool{}
	for _, name := range strings.Fields(`TrustedProxies Keys ServesKeyless Issuers IssuerCache ShareResponses ShareCaches ShareSequences Origins Routes OwnRules Draining Book Changes OfferedModels Providers Limits Connections TLS Admin Linger Grace LowShare CacheOverflow SpillOnlyWhenFull
		Region Location Endpoints Listen PlainListen PreferHTTP2 Models OnlyModels Head Admit Gossip Probe Canary FixedSlots SourcesKey Upstream ExtraPaths Controls Standalone Standby
		Balance Sources SpillTLS ListenStream Dial Intercept Countries Now Logger Registry Version DefaultKey StateFile Tracing Usage`) {
		known[name] = true
	}
	for _, o := range []any{Options{}} {
		for _, f := range reflect.VisibleFields(reflect.TypeOf(o)) {
			if !known[f.Name] {
				t.Errorf("Reload does not know the option %s", f.Name)
			}
			delete(known, f.Name)
		}
	}
	if len(known) > 0 {
		t.Errorf("there are no options %v", known)
	}
}

// load generates continuous client traffic.
type load struct {
	done, failed atomic.Int64
	stop         chan struct{}
	all          sync.WaitGroup
}

// begin repeats something in some goroutines until the load ends.
func (l *load) begin(t *testing.T, n int, do func() error) {
	for range n {
		l.all.Go(func() {
			for {
				select {
				case <-l.stop:
					return
				default:
				}
				if err := do(); err != nil {
					l.failed.Add(1)
					t.Errorf("failed: %v", err)
					return
				}
				l.done.Add(1)
			}
		})
	}
}

// TestHundredReloadsUnderLoad reloads an agent a hundred times between two
// configurations, while clients send requests and streams over connections that
// stay and over new ones. None fails, and then the last configuration is in force.
func TestHundredReloadsUnderLoad(t *testing.T) {
	t.Parallel()
	s, _, first := secured(t)
	second := first
	lasting, k := newKey(t, keyring.Key{ID: "lasting", Rate: 1e6})
	faster := k
	faster.Rate = 1e5
	late, l := newKey(t, keyring.Key{ID: "late"})
	first.Keys, second.Keys = newRing(t, k), newRing(t, faster, l)
	first.Limits.Body, second.Limits.Body = 64<<10, 1<<10
	second.TLS, second.TrustedProxies, second.Linger = rhumbtest.Certificate(t, 3), nil, 123*time.Millisecond
	s.token = lasting
	if err := s.Reload(first); err != nil {
		t.Fatal(err)
	}

	traffic := load{stop: make(chan struct{})}
	transports := []*http.Transport{}
	insecure := &tls.Config{InsecureSkipVerify: true} //nolint:gosec // the certificate is the test's
	client := func(x *http.Transport) *http.Client {
		x.TLSClientConfig = insecure.Clone()
		transports = append(transports, x)
		return &http.Client{Transport: x}
	}
	one := func(c *http.Client, path, body string, events int) func() error {
		return func() error { return s.exchange(c, path, body, events) }
	}
	traffic.begin(t, 2, one(client(&http.Transport{}), "/v2/models/llama/generate", unaryPrompt("", 2), 1))
	traffic.begin(t, 1, one(client(&http.Transport{ForceAttemptHTTP2: true}), "/v2/models/llama/generate", unaryPrompt("", 2), 1))
	traffic.begin(t, 1, one(client(&http.Transport{DisableKeepAlives: true}), "/v2/models/llama/generate", unaryPrompt("", 1), 1))
	traffic.begin(t, 2, one(client(&http.Transport{ForceAttemptHTTP2: true}), "/v2/models/llama/generate_stream", prompt("", 10), 10))
	for n := range 100 {
		o := first
		if n%2 == 1 {
			o = second
		}
		before := traffic.done.Load()
		if err := s.Reload(o); err != nil {
			t.Fatal(err)
		}
		rhumbtest.Eventually(t, testTimeout, func() bool { return traffic.done.Load() >= before+6 || traffic.failed.Load() > 0 }, "requests go on")
	}
	close(traffic.stop)
	traffic.all.Wait()
	for _, x := range transports {
		x.CloseIdleConnections()
	}
	if done, failed := traffic.done.Load(), traffic.failed.Load(); failed != 0 || done < 600 {
		t.Errorf("%d requests done, %d failed; want 600 at least, and 0", done, failed)
	}
	s.token = late
	want := behavior{Serial: 3, Bare: 401, Keyed: 200, Large: 413, Client: "127.0.0.1", Admin: 401, Linger: second.Linger, Last: second.Grace}
	if got := s.now(); got != want {
		t.Errorf("in the end %+v\nwant %+v", got, want)
	}
}

// exchange sends a request with the key and counts the lines of its answer that
// hold text: one, or one for each event of a stream.
func (s *secure) exchange(c *http.Client, path, body string, events int) error {
	req, err := http.NewRequestWithContext(s.t.Context(), http.MethodPost, s.secureURL(path), strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+s.token)
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	text, err := io.ReadAll(res.Body)
	if err := errors.Join(err, res.Body.Close()); err != nil {
		return err
	}
	if n := bytes.Count(text, []byte(`"text_output"`)); res.StatusCode != http.StatusOK || n != events {
		return errors.New(res.Status + ": " + string(text))
	}
	return nil
}

// TestReloadWhileStreaming: a stream that began under the old options ends whole
// under the new ones, although its key is gone.
func TestReloadWhileStreaming(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o, pods := m.options("eu-west", "llama")
	s := m.start(o, pods)
	const tokens = 60
	x, err := s.open("llama", "long", tokens)
	if err != nil || !x.next() {
		t.Fatalf("no stream: %v", err)
	}
	_, k := newKey(t, keyring.Key{ID: "somebody"})
	o.Keys, o.Limits.Body = newRing(t, k), 1
	if err := s.Reload(o); err != nil {
		t.Fatal(err)
	}
	if events, err := x.readRemaining(); err != nil || events != tokens-1 {
		t.Errorf("%d more events, %v; want %d", events, err, tokens-1)
	}
	if status, _ := s.get(s.url("/v2/models/llama")); status != http.StatusUnauthorized {
		t.Errorf("status %d without a key", status)
	}
}
