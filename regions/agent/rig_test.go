package agent

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400)  // fleets in virtual time allocate quickly
	rhumbtest.MinParallel(6) // these tests mostly wait for probes and heartbeats
	goleak.VerifyTestMain(gossiptest.Patient{M: m})
}

// testTimeout bounds waiting on a loaded machine.
const testTimeout = 20 * time.Second

// epoch is the start time of tests that read no clock.
// endpointOf returns a placeholder endpoint that is never dialed.
func endpointOf(id core.RegionID) core.Endpoint {
	return core.Endpoint{Scheme: "https", Host: string(id) + ".example.com", Port: 443, Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
}

// spillRowFrom is a director's row of spill targets for a source.
func spillRowFrom(source core.RegionID, m core.ModelName, targets ...core.SpillTarget) core.SpillRow {
	return core.SpillRow{Source: source, Model: m, Targets: targets, Lifetime: director.SpillLifetime}
}

// podSlots is how many sequences a pod of these tests runs at a time.
const podSlots = 8

// members is a fleet on loopback or in memory, with a director that only gossips.
type members struct {
	t          *testing.T
	memory     *memoryNetwork // nil on loopback
	fleet      *fleet.Authority
	director   *gossip.Node
	slots      int           // of each pod
	count      int           // of pods of a region
	token      time.Duration // inter-token delay
	checkpoint string        // weights of newly started pods; empty for the default
	custom     bool          // newly started agents do not recognize the models, so only a configured profile applies
	coupled    bool          // newly started pods serve infer, and do not stream

	dial func(ctx context.Context, network, addr string) (net.Conn, error) // for Options.Dial
}

func newMembers(t *testing.T) *members {
	t.Helper()
	return newMembersOn(t, nil)
}

func newMembersOn(t *testing.T, memory *memoryNetwork) *members {
	t.Helper()
	return newMembersOfAge(t, memory, 0)
}

// newMembersOfAge is like newMembersOn for a fleet whose CA has the given age.
func newMembersOfAge(t *testing.T, memory *memoryNetwork, age time.Duration) *members {
	t.Helper()
	a, err := fleet.NewAuthority("test", time.Now().Add(-age), age+time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	m := &members{t: t, memory: memory, fleet: a, slots: podSlots, count: 3, token: 5 * time.Millisecond}
	if m.director, err = gossip.New(m.gossip("ns1", fleet.Request{Role: fleet.RoleDirector, Name: "ns1"})); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- m.director.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the director's gossip ended with %v", err)
		}
	})
	return m
}

// gossip returns a member's gossip options, with the director as seed.
func (m *members) gossip(name string, r fleet.Request) gossip.Options {
	m.t.Helper()
	id, err := m.fleet.Issue(r, time.Now())
	if err != nil {
		m.t.Fatal(err)
	}
	o := gossip.DefaultOptions()
	o.Name, o.Identity, o.Roots = name, id, fleet.NewRoots(m.fleet)
	o.Bind, o.Keys, o.Label = netip.MustParseAddrPort("127.0.0.1:0"), [][]byte{bytes.Repeat([]byte{7}, ring.Size)}, "test"
	if m.memory != nil {
		o.Bind, o.Transport = netip.AddrPort{}, m.memory.packets.Transport(m.memory.streams.NewAddr().AddrPort())
	}
	if m.director != nil {
		o.Seeds = gossip.StaticSeeds(m.director.Addrs()[0].String())
	}
	return o
}

// region gives the director's merged picture of a region, nil before the first
// status.
func (m *members) region(id core.RegionID) *core.Region {
	for _, r := range m.director.Snapshot().Regions() {
		if r.ID == id {
			return &r
		}
	}
	return nil
}

// waitForRegion waits until the director's picture of a region fulfils a condition.
func (m *members) waitForRegion(id core.RegionID, what string, cond func(*core.Region) bool) {
	m.t.Helper()
	rhumbtest.Eventually(m.t, testTimeout, func() bool {
		r := m.region(id)
		return r != nil && cond(r)
	}, fmt.Sprintf("the director sees of %s: %s", id, what))
}

// site is a region of these tests: an agent and the simulated pods behind it.
type site struct {
	*Agent
	t      *testing.T
	memory *memoryNetwork // nil on loopback
	pods   []*tritontest.Pod
	client *http.Client
	scheme string
	stop   context.CancelFunc
	ended  chan error
	once   sync.Once
	err    error
}

// options starts pods for the models and returns agent options for them, on
// free ports.
func (m *members) options(id core.RegionID, models ...string) (Options, []*tritontest.Pod) {
	m.t.Helper()
	l, err := m.memory.listen(m.t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		m.t.Fatal(err)
	}
	// Closed by the server, and here if it does not get that far.
	m.t.Cleanup(func() { _ = l.Close() })
	addr := l.Addr().(*net.TCPAddr).AddrPort()
	o := DefaultOptions()
	o.Region, o.Location = id, core.Location{Lat: 53_350_000, Lon: -6_260_000}
	o.Endpoints = []core.Endpoint{{Scheme: "http", Host: addr.Addr().String(), Port: addr.Port(), Addrs: []netip.Addr{addr.Addr()}}}
	o.Listen, o.Admin.Listen = []string{addr.String()}, "127.0.0.1:0"
	// The endpoint must be known before the agent is made.
	o.ListenStream = func(context.Context, string, string) (net.Listener, error) { return l, nil }
	o.Gossip = m.gossip(string(id)+"/agent-1", fleet.Request{Role: fleet.RoleRegion, Name: string(id), Grant: fleet.Grant{Endpoints: o.Endpoints}})
	o.Linger, o.Grace = 300*time.Millisecond, testTimeout
	o.Dial = m.dial
	if m.memory != nil {
		o.Dial, o.Admin.Listen = m.memory.dial, ""
	}
	o.Registry = prometheus.NewRegistry()
	pods, found := m.pods(id, models...)
	for _, name := range models {
		o.Models = append(o.Models, Model{Name: core.ModelName(name)})
	}
	source, err := discovery.NewStatic(found)
	if err != nil {
		m.t.Fatal(err)
	}
	o.Sources = []discovery.Source{source}
	return o, pods
}

// pods starts pods that are quick: 5 ms between two tokens, unless told otherwise.
func (m *members) pods(id core.RegionID, models ...string) (pods []*tritontest.Pod, found []core.Pod) {
	m.t.Helper()
	for k := range m.count {
		o := tritontest.DefaultOptions()
		o.Name, o.MetricsAddr = fmt.Sprintf("%s-%d", id, k), ""
		if m.memory != nil {
			o.Listen = m.memory.listen
		}
		spec := core.Pod{ID: core.PodID(o.Name)}
		for _, name := range models {
			model := tritontest.DefaultModel(name)
			model.Slots, model.PrefillPerToken, model.InterToken, model.BatchPenalty = m.slots, 0, m.token, 0
			if m.coupled {
				model.Flavour, model.Coupled = tritontest.TRTLLM, true
			}
			if m.checkpoint != "" {
				model.Checkpoint = m.checkpoint
			}
			o.Models = append(o.Models, model)
			spec.Models = append(spec.Models, core.PodModel{Name: core.ModelName(name), Slots: m.slots})
		}
		p := tritontest.New(o)
		if err := p.Start(m.t.Context()); err != nil {
			m.t.Fatal(err)
		}
		m.t.Cleanup(p.Close)
		spec.HTTP, spec.GRPC, spec.OpenAI = netip.MustParseAddrPort(p.Addr()), netip.MustParseAddrPort(p.GRPCAddr()), netip.MustParseAddrPort(p.OpenAIAddr())
		pods, found = append(pods, p), append(found, spec)
	}
	return pods, found
}

// start runs an agent until the test ends, and waits until all of its pods are
// ready.
func (m *members) start(o Options, pods []*tritontest.Pod) *site {
	m.t.Helper()
	a, err := New(o)
	if err != nil {
		m.t.Fatal(err)
	}
	if m.custom {
		a.profiles.choose = func(configured resume.Profile, _ []modelconfig.Format) (resume.Profile, string) {
			return configured, ""
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &site{
		Agent: a, t: m.t, memory: m.memory, pods: pods, scheme: "http", stop: cancel, ended: make(chan error, 1),
		client: &http.Client{Transport: &http.Transport{DisableCompression: true, DialContext: m.memory.dial}},
	}
	go func() { s.ended <- a.Run(ctx) }()
	m.t.Cleanup(func() {
		s.client.CloseIdleConnections()
		for _, p := range pods {
			p.Heal()
		}
		cancel()
		if err := s.end(); err != nil {
			m.t.Errorf("the agent of %s ended with %v", o.Region, err)
		}
	})
	rhumbtest.Eventually(m.t, testTimeout, func() bool {
		for _, model := range a.pool.Models(time.Now(), nil) {
			if pods != nil && int(model.Pods.Ready) != len(pods) {
				return false
			}
		}
		return true
	}, "all pods are ready")
	// A fingerprint is read just after its pod is found ready. The streams of a pod that fails sooner cannot be resumed.
	lacksFingerprint := func(p pool.PodInfo) bool {
		reading, _ := a.signals.Reading(p.ID, p.Model)
		return reading.Facts.Fingerprint == core.Fingerprint{}
	}
	if pods != nil {
		rhumbtest.Eventually(m.t, testTimeout, func() bool { return !slices.ContainsFunc(a.pool.Pods(), lacksFingerprint) }, "all pods have a fingerprint")
	}
	return s
}

// end waits until the agent has ended.
func (s *site) end() error {
	s.t.Helper()
	s.once.Do(func() {
		select {
		case s.err = <-s.ended:
		case <-time.After(2 * testTimeout):
			s.err = errors.New("it does not end")
		}
	})
	return s.err
}

func (s *site) url(path string) string { return s.scheme + "://" + s.Addrs()[0].String() + path }
func (s *site) adminURL(path string) string {
	return "http://" + s.adminListener.Addr().String() + path
}

// do sends a request with fields given as name, value pairs, and reads the whole
// answer.
func (s *site) do(method, url, body string, fields ...string) (*http.Response, string, error) {
	req, err := http.NewRequestWithContext(context.Background(), method, url, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}
	for i := 0; i+1 < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	res, err := s.client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := rhumbtest.ReadEvents(res)
	return res, text, err
}

// get sends a GET request and fails the test on error.
func (s *site) get(url string) (status int, body string) {
	s.t.Helper()
	res, text, err := s.do(http.MethodGet, url, "")
	if err != nil {
		s.t.Fatal(err)
	}
	return res.StatusCode, text
}

// prompt is a request's body, with an ID by which the pods remember it.
func prompt(id string, tokens int) string {
	return fmt.Sprintf(`{"id":%q,"text_input":"hello there","parameters":{"stream":true,"max_tokens":%d}}`, id, tokens)
}

// unaryPrompt is like prompt for a non-streamed response.
func unaryPrompt(id string, tokens int) string {
	return fmt.Sprintf(`{"id":%q,"text_input":"hello there","parameters":{"max_tokens":%d}}`, id, tokens)
}

// free returns an unbound loopback address that other tests are unlikely to
// use.
func free(t *testing.T) netip.AddrPort {
	t.Helper()
	at := netip.AddrFrom4([4]byte{127, byte(1 + rand.IntN(254)), byte(rand.IntN(256)), byte(1 + rand.IntN(254))})
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", netip.AddrPortFrom(at, 0).String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	return netip.MustParseAddrPort(l.Addr().String())
}

// refused reports whether connecting to address fails.
func refused(address string) bool {
	c, err := new(net.Dialer).DialContext(context.Background(), "tcp", address)
	if err == nil {
		_ = c.Close()
	}
	return err != nil
}

// awaitClosed waits until the addresses refuse connections. One attempt is not enough: if two goroutines close a
// listener, the second returns before the socket is closed, and another test may briefly get the free port.
func awaitClosed(t *testing.T, addresses ...string) {
	t.Helper()
	for _, address := range addresses {
		rhumbtest.Eventually(t, testTimeout, func() bool { return refused(address) }, address+" is closed")
	}
}

// stream is an event stream as its client reads it.
type stream struct {
	res   *http.Response
	lines *bufio.Scanner
	cut   error // set by a stream_interrupted event
}

// open begins an event stream. The error is that of the request.
func (s *site) open(model, id string, tokens int) (*stream, error) {
	req, err := http.NewRequestWithContext(context.Background(), http.MethodPost, s.url("/v2/models/"+model+"/generate_stream"), strings.NewReader(prompt(id, tokens)))
	if err != nil {
		return nil, err
	}
	res, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(res.Body)
		return nil, errors.Join(fmt.Errorf("a stream answered with %s, %s: %s", res.Status, res.Header.Get(proxy.ReasonHeader), text), res.Body.Close())
	}
	return &stream{res, bufio.NewScanner(res.Body), nil}, nil
}

// next reads one event. It is false at the end, clean or not.
func (x *stream) next() bool {
	for x.lines.Scan() {
		if strings.Contains(x.lines.Text(), `"code":"stream_interrupted"`) {
			x.cut = errors.New(x.lines.Text())
			return false
		}
		if strings.HasPrefix(x.lines.Text(), "data: ") {
			return true
		}
	}
	return false
}

// readRemaining reads the events that are left. The error is nil only if the answer ended
// well.
func (x *stream) readRemaining() (events int, err error) {
	defer func() { _ = x.res.Body.Close() }()
	for x.next() {
		events++
	}
	return events, errors.Join(x.cut, x.lines.Err())
}
