package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/rhumb-lb/rhumb/cmd/internal/connect"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

// This file runs the gateway and the fleet of TestFleetEqualsOneServer, and sends their clients' requests.

const redirectorURL = "https://route.inference.test"

// comparison is the run of one seed. The machines of its lifecycle are the fleet.
type comparison struct {
	*lifecycle
	single *testMachine // runs rhumb serve with all pods

	pods      unlikePods
	models    []string
	providers []provider.Config
	state     podsState
	victim    *unlikePod // the pod, or its region, to which the state applies

	client    *http.Client
	reference entrance   // the single gateway
	entrances []entrance // the gateways in the order of the machines, the redirector, and rhumb connect
	requests  atomic.Int64
}

// entrance is a URL that clients can use.
type entrance struct {
	name, url string
	tokens    map[string]string // by key
}

func newComparison(t *testing.T, seed uint64, size int) *comparison {
	dir := t.TempDir()
	t.Chdir(dir)
	l := &lifecycle{t: t, random: rand.New(rand.NewPCG(seed, 0)), network: newVirtualNetwork(t)}
	c := &comparison{lifecycle: l, state: podsStates[seed%uint64(len(podsStates))]}
	c.single = &testMachine{region: "single", addr: netip.MustParseAddr("192.0.2.99")}
	c.machines = []*testMachine{
		{region: "us", director: "ns1", location: "aws/us-east-1", addr: netip.MustParseAddr("192.0.2.10")},
		{region: "eu", location: "aws/eu-west-1", addr: netip.MustParseAddr("198.51.100.10")},
		{region: "jp", location: "aws/ap-northeast-1", addr: netip.MustParseAddr("203.0.113.10")},
		{region: "br", location: "aws/sa-east-1", addr: netip.MustParseAddr("203.0.113.20")},
	}[:size]
	c.members = append(slices.Clone(c.machines), c.single)
	for _, m := range c.members {
		m.home = filepath.Join(dir, m.region)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(strings.Join(c.journal, "\n"))
		}
		c.processes.Wait() // the test's context has ended
		for _, m := range c.members {
			c.network.release(m.addr)
		}
		<-time.After(time.Minute) // the goroutines of memberlist cannot be joined
	})
	replaceDuring(t, &daemon.AdaptOptions, c.adapt)
	return c
}

// adapt connects a daemon to the network, and an agent to its pods.
func (c *comparison) adapt(options any) {
	c.network.adapt(options)
	o, isAgent := options.(*agent.Options)
	if !isAgent {
		return
	}
	own := slices.DeleteFunc(slices.Clone(c.pods), func(p *unlikePod) bool { return !o.Standalone && c.machines[p.region].region != string(o.Region) })
	o.Dial = c.byName(o.Dial)
	o.Providers = c.providers
	o.Sources = []discovery.Source{own}
	if c.state == podsAtZero && slices.Contains(own, c.victim) {
		o.Models = []agent.Model{{Name: core.ModelName(c.victim.model)}}
		for _, adapter := range c.victim.names()[1:] {
			o.Models = append(o.Models, agent.Model{Name: core.ModelName(adapter), Base: o.Models[0].Name})
		}
	}
}

func (c *comparison) serveAt(m *testMachine, port uint16, server *http.Server) {
	at := netip.AddrPortFrom(m.addr, port)
	listener := c.network.listenAt(at, at)
	go func() { _ = server.Serve(listener) }()
	c.t.Cleanup(func() { _ = server.Close() })
}

// boot starts the pods and the daemons.
func (c *comparison) boot() {
	for _, p := range c.pods {
		c.serveAt(c.machines[p.region], p.port, &http.Server{Handler: p})
		c.serveAt(c.single, p.port, &http.Server{Handler: p})
	}
	c.admit("init --invite --zone inference.test"+strings.Join(mapSlice(c.machines, (*testMachine).initFlags), ""), c.machines...)
	c.single.daemon = c.spawn(c.single, "serve --require-keys --backend "+engineURL)
	for _, m := range c.machines {
		m.daemon = c.spawn(m, "run")
	}
	<-time.After(5 * time.Second)
}

// configure runs commands on a machine, and returns the tokens of the keys that they create.
func (c *comparison) configure(m *testMachine, lines []string) map[string]string {
	tokens := map[string]string{}
	for _, line := range lines {
		result := c.mustRun(m, c.respell(line))
		if words := strings.Fields(line); words[0] == "keys" {
			tokens[words[2]] = strings.TrimSpace(result.stdout)
		}
	}
	return tokens
}

// open applies the same settings to the gateway and the fleet, in any spelling, and prepares the entrances.
func (c *comparison) open(settings []string) {
	c.reference = entrance{"one server", "http://" + defaultServeAddr, c.configure(c.single, settings)}
	tokens := c.configure(c.first(), settings)
	for _, m := range c.machines {
		c.entrances = append(c.entrances, entrance{m.region, "https://" + m.addr.String(), tokens})
	}
	c.entrances = append(c.entrances, entrance{"the redirector", redirectorURL, tokens}, entrance{"connect", "http://" + defaultConnectAddr, tokens})

	dial := c.byName(c.network.dialerOf(c.single.addr))
	anyServer := &tls.Config{InsecureSkipVerify: true}
	transport := &http.Transport{DialContext: dial, TLSClientConfig: anyServer.Clone(), ForceAttemptHTTP2: true, MaxConnsPerHost: 64}
	c.client = &http.Client{Transport: transport, Timeout: 3 * time.Minute}
	target, err := connect.ParseURL(redirectorURL)
	c.must(err)
	beside := connect.New(connect.Options{URL: target, TLS: anyServer, Dial: dial, Resolve: c.resolve, Egress: new(httpproxy.Config).ProxyFunc()})
	c.t.Cleanup(beside.Close)
	c.serveAt(c.single, netip.MustParseAddrPort(defaultConnectAddr).Port(), gateway.NewServer(beside, gateway.DefaultHeadLimits(), slog.New(slog.DiscardHandler)))
	<-time.After(2 * time.Second)
	rhumbtest.Eventually(c.t, time.Minute, func() bool {
		<-time.After(time.Second)
		return c.call(entrance{url: redirectorURL}, clientCall{path: "/v1/models/unknown"}, 0).status == http.StatusNotFound
	}, "the new director knows the whole fleet")
}

func (c *comparison) resolve(_ context.Context, _, host string) ([]netip.Addr, error) {
	if addr, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{addr}, nil
	}
	at := slices.IndexFunc(c.machines, func(m *testMachine) bool { return strings.HasPrefix(host, m.region+".") })
	return []netip.Addr{c.machines[max(0, at)].addr}, nil
}

// byName makes a dialer resolve the fleet's host names.
func (c *comparison) byName(dial hostnet.DialFunc) hostnet.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, _ := net.SplitHostPort(address)
		addrs, _ := c.resolve(ctx, network, host)
		return dial(ctx, network, net.JoinHostPort(addrs[0].String(), port))
	}
}

// callResult is what a client gets.
type callResult struct {
	status    int
	ran, list string

	id, body string
}

// call sends a request, which keeps a pod busy for the given time. headers are pairs of names and values.
func (c *comparison) call(e entrance, o clientCall, takes time.Duration, headers ...string) callResult {
	return c.callUntil(c.t.Context(), e, o, takes, headers...)
}

func (c *comparison) callUntil(ctx context.Context, e entrance, o clientCall, takes time.Duration, headers ...string) callResult {
	method, id := http.MethodPost, fmt.Sprint("call-", c.requests.Add(1))
	if o.body == "" {
		method = http.MethodGet
	}
	req, _ := http.NewRequestWithContext(ctx, method, e.url+o.path, strings.NewReader(o.body))
	req.Header = http.Header{"X-Api-Key": {e.tokens[o.key]}, "Content-Type": {"application/json"}, usage.IDHeader: {id}, "X-Takes": {takes.String()}}
	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	res, err := c.client.Do(req)
	if err != nil && ctx.Err() == nil {
		c.t.Errorf("%v at %s: %v", o, e.name, err)
	}
	if err != nil {
		return callResult{id: id}
	}
	defer res.Body.Close()
	body, _ := io.ReadAll(res.Body)
	result := callResult{status: res.StatusCode, ran: res.Header.Get(ranHeader), id: id, body: string(body)}
	if result.status == http.StatusOK && slices.ContainsFunc(listCalls, func(l clientCall) bool { return l.path == o.path }) {
		if o.key == "few" && strings.HasPrefix(o.path, "/api/") { // these lists have the key's own spelling
			result.body = strings.ReplaceAll(result.body, ":latest", "")
		}
		entries := listEntry.FindAllString(startTime.ReplaceAllString(result.body, ""), -1)
		result.list = fmt.Sprint(slices.Sorted(slices.Values(entries)))
	}
	return result
}

var (
	listEntry = regexp.MustCompile(`\{[^{}]*\}`)
	startTime = regexp.MustCompile(`"created":\d+,`)
)

// costs stops the daemons, and returns what they have billed for each request.
func (c *comparison) costs() map[string]usage.Money {
	c.client.CloseIdleConnections()
	for _, m := range c.members {
		m.daemon.cancel()
	}
	c.stop(c.members...)
	costs := map[string]usage.Money{}
	for _, m := range c.members {
		file := filepath.Join(m.home, "member", "usage.jsonl")
		if m == c.single {
			file = filepath.Join(m.home, "usage.jsonl")
		}
		text, err := os.ReadFile(file)
		c.must(err)
		for line := range bytes.Lines(text) {
			var record usage.Record
			c.must(json.Unmarshal(line, &record))
			costs[record.ID] += record.Cost
		}
	}
	return costs
}
