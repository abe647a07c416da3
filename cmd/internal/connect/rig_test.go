package connect

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

const (
	tokenGap = 100 * time.Millisecond
	tokens   = 40
)

// rig is a fleet and a proxy in virtual time. The regions are real agents; the director is a list.
type rig struct {
	*testing.T
	network   *network
	director  *listener
	endpoints []map[string]any
	route     map[string]any // further fields of the director's response
	url       string
	client    *http.Client
	header    http.Header // further headers of requests
	keys      map[string]string
	ring      *keyring.Ring

	egress       httpproxy.Config
	directorHost string // the default is its address
}

type site struct {
	*listener
	pod *tritontest.Pod
}

func withRig(t *testing.T, f func(g *rig)) {
	t.Helper()
	virtualtime.Test(t, func(t *testing.T) {
		t.Cleanup(func() { <-time.After(time.Minute) }) // for connections to time out
		g := &rig{T: t, network: &network{listeners: map[string]*listener{}}, keys: map[string]string{}}
		pepper := make([]byte, keyring.HashSize)
		var keys []keyring.Key
		for _, k := range []keyring.Key{{ID: "any"}, {ID: "bound", Regions: []core.RegionID{"b"}}, {ID: "slow", Rate: 0.01, Burst: 1}} {
			token, made, err := keyring.Make(pepper, k)
			g.must(err)
			g.keys[k.ID], keys = token, append(keys, made)
		}
		var err error
		g.ring, err = keyring.New(pepper, keys)
		g.must(err)
		g.client = &http.Client{Transport: &http.Transport{DialContext: g.network.dial}}
		t.Cleanup(g.client.CloseIdleConnections)
		f(g)
	})
}

func (g *rig) must(err error) {
	g.Helper()
	if err != nil {
		g.Fatal(err)
	}
}

// serve runs a server for HTTP/1.1 and HTTP/2.
func (g *rig) serve(h http.Handler) *listener {
	l, _ := g.network.listen(g.Context(), "", "")
	server := gateway.NewServer(h, gateway.DefaultHeadLimits(), quiet)
	go func() { _ = server.Serve(l) }()
	g.Cleanup(func() { _ = server.Close() })
	return l.(*listener)
}

// list appends a region to the route. Its host name cannot be resolved.
func (g *rig) list(id string, l *listener) {
	g.endpoints = append(g.endpoints, map[string]any{
		"region": id, "url": fmt.Sprintf("http://%s.invalid:%d", id, l.addr.Port), "addresses": []string{l.addr.IP.String()},
	})
}

// region starts an agent with one pod, and appends it to the route.
func (g *rig) region(id string, edits ...func(*tritontest.Options, *agent.Options)) site {
	g.Helper()
	model := tritontest.DefaultModel("llama")
	model.Slots, model.PrefillPerToken, model.InterToken, model.BatchPenalty = 64, 0, tokenGap, 0
	po := tritontest.DefaultOptions()
	po.MetricsAddr, po.Listen, po.Models = "", g.network.listen, []tritontest.Model{model}
	l, _ := g.network.listen(g.Context(), "", "")
	profile, err := resume.NewProfile("vllm")
	g.must(err)
	o := agent.DefaultOptions()
	o.Standalone, o.Region, o.Listen, o.Admin.Listen = true, core.RegionID(id), []string{l.Addr().String()}, ""
	o.ListenStream = func(context.Context, string, string) (net.Listener, error) { return l, nil }
	o.Dial, o.Linger, o.Grace, o.Keys = g.network.dial, 0, time.Second, g.ring
	o.Models = []agent.Model{{Name: "llama", Route: proxy.Route{Profile: profile}}}
	for _, edit := range edits {
		edit(&po, &o)
	}
	pod := tritontest.New(po)
	g.must(pod.Start(g.Context()))
	g.Cleanup(pod.Close)
	spec := core.Pod{
		ID: "pod", HTTP: netip.MustParseAddrPort(pod.Addr()), GRPC: netip.MustParseAddrPort(pod.GRPCAddr()),
		OpenAI: netip.MustParseAddrPort(pod.OpenAIAddr()),
	}
	for _, m := range po.Models {
		spec.Models = append(spec.Models, core.PodModel{Name: core.ModelName(m.Name), Slots: m.Slots})
	}
	source, err := discovery.NewStatic([]core.Pod{spec})
	g.must(err)
	o.Sources = []discovery.Source{source}
	a, err := agent.New(o)
	g.must(err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = a.Run(ctx) })
	g.Cleanup(func() {
		cancel()
		running.Wait()
	})
	g.list(id, l.(*listener))
	return site{l.(*listener), pod}
}

// connect starts the director and the proxy.
func (g *rig) connect() {
	g.Helper()
	<-time.After(3 * time.Second) // for the agents to identify their pods
	g.director = g.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		endpoints := slices.Clone(g.endpoints)
		if r.URL.Query().Get("drained") != "true" {
			endpoints = slices.DeleteFunc(endpoints, func(e map[string]any) bool { return e["state"] == "draining" })
		}
		route := map[string]any{"ttl": 5, "endpoints": endpoints}
		maps.Copy(route, g.route)
		_ = json.NewEncoder(w).Encode(route)
	}))
	host := fmt.Sprintf("%s:%d", cmp.Or(g.directorHost, g.director.addr.IP.String()), g.director.addr.Port)
	p := New(Options{URL: &url.URL{Scheme: "http", Host: host}, Dial: g.network.dial, Resolve: literalsOnly, Egress: g.egress.ProxyFunc()})
	g.Cleanup(p.Close)
	_, err := p.Start(g.Context())
	g.must(err)
	g.url = "http://" + g.serve(p).addr.String()
}

func literalsOnly(_ context.Context, _, host string) ([]netip.Addr, error) {
	addr, err := netip.ParseAddr(host)
	return []netip.Addr{addr}, err
}

// reply is what an application has received.
type reply struct {
	status int
	header http.Header
	body   string
	text   string        // of a completion
	pause  time.Duration // the longest
	took   time.Duration
}

func (g *rig) post(key, path, body string) (r reply) {
	req, _ := http.NewRequestWithContext(g.Context(), http.MethodPost, g.url+path, strings.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+g.keys[key])
	req.Header.Set("Content-Type", "application/json")
	maps.Copy(req.Header, g.header)
	began := time.Now()
	res, err := g.client.Do(req)
	if err != nil {
		g.Error(err)
		return r
	}
	defer res.Body.Close()
	r.status, r.header = res.StatusCode, res.Header
	for lines, last := bufio.NewReader(res.Body), began; err == nil; last = time.Now() {
		var line string
		line, err = lines.ReadString('\n')
		r.body, r.pause = r.body+line, max(r.pause, time.Since(last))
		var event struct {
			Text    string `json:"text_output"`
			Choices []struct{ Text string }
		}
		_ = json.Unmarshal([]byte(strings.TrimPrefix(line, "data: ")), &event)
		if r.text += event.Text; len(event.Choices) > 0 {
			r.text += event.Choices[0].Text
		}
	}
	if r.took = time.Since(began); err == io.EOF { //nolint:errorlint // a clean end is an unwrapped io.EOF
		err = nil
	}
	if r.status == http.StatusOK {
		err = rhumbtest.CheckEnd(r.body, err)
	}
	if err != nil {
		g.Errorf("%s: %v after %q", path, err, r.body)
	}
	return r
}

func (g *rig) generate(key, model, prompt string) reply {
	return g.post(key, "/v2/models/"+model+"/generate_stream", fmt.Sprintf(`{"text_input":%q,"stream":true,"max_tokens":%d}`, prompt, tokens))
}

func wholeText(model, prompt string) string {
	return strings.Join(tritontest.Tokens(model, prompt, tokens), "")
}

// together runs n requests at once.
func together(n int, request func(i int)) {
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { request(i) })
	}
	all.Wait()
}
