package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
	"github.com/rhumb-lb/rhumb/simulations/internal/tap"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan"
	"github.com/rhumb-lb/rhumb/simulations/requester"
)

// regionSpec describes a region. Each gateway and pod is a host, which has a site of the WAN to itself.
type regionSpec struct {
	name, location, geography string
	gateways, pods, models    []string
	slots                     int // for each pod and model
}

func (r regionSpec) hosts() []string { return slices.Concat(r.gateways, r.pods) }

// The clients are in Paris, which is too small for the high load and lacks mistral. Frankfurt is its first spillover
// target. Only the provider has the model hosted.
var (
	paris = regionSpec{
		name: "paris", location: "aws/eu-west-3", geography: boundGeography, slots: 4,
		gateways: []string{"paris-a", "paris-b"}, pods: []string{"paris-1", "paris-2", "paris-3"}, models: []string{"llama"},
	}
	frankfurt = regionSpec{
		name: "frankfurt", location: "aws/eu-central-1", geography: boundGeography, slots: 40,
		gateways: []string{"frankfurt-a"}, pods: []string{"frankfurt-1", "frankfurt-2"}, models: []string{"llama", "mistral"},
	}
	virginia = regionSpec{
		name: "virginia", location: "aws/us-east-1", geography: "us", slots: 80,
		gateways: []string{"virginia-a"}, pods: []string{"virginia-1"}, models: []string{"llama", "mistral"},
	}
	providerSpec = regionSpec{name: provider, geography: "us", slots: 80, pods: []string{provider}, models: []string{"llama", "hosted"}}

	regionSpecs = []regionSpec{paris, frankfurt, virginia}
	directors   = []string{"ns1", "ns2"}
	gateways    = slices.Concat(paris.gateways, frankfurt.gateways, virginia.gateways)
	// The clients share the host of rhumb connect.
	allHosts = slices.Concat(paris.hosts(), frankfurt.hosts(), virginia.hosts(), directors, []string{provider, viaConnect})
)

const (
	provider    = "provider"
	gatewayPort = 8080 // also that of redirectors and of rhumb connect
	interToken  = 250 * time.Millisecond
	patience    = time.Minute
	pollEvery   = 200 * time.Millisecond
	// marker is in every bound prompt.
	marker = "CONFIDENTIAL"
)

// fleet runs Rhumb's daemons as processes. The pods and the provider are simulated in this process.
type fleet struct {
	*testing.T
	began        time.Time
	wan          *wan.WAN
	cluster      *cluster.Cluster
	daemons      map[string]*process.Process // by host
	pods         map[string]*tritontest.Pod  // by host
	boundPrompts map[string]*atomic.Int64    // by region or provider
	tokens       map[string]string           // by key ID
	damage       damage
}

func (f *fleet) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fleet) now() time.Duration { return time.Since(f.began) }

func startFleet(t *testing.T, s scenario) *fleet {
	f := &fleet{
		T: t, began: time.Now(), cluster: cluster.New(*binary, t.ArtifactDir()), tokens: map[string]string{},
		daemons: map[string]*process.Process{}, pods: map[string]*tritontest.Pod{}, boundPrompts: map[string]*atomic.Int64{},
	}
	f.openWAN()
	f.writeKeys()
	f.writeConfigs(s)
	for _, r := range append([]regionSpec{providerSpec}, regionSpecs...) {
		f.startPods(r)
	}
	t.Cleanup(func() { cluster.KillAll(slices.Collect(maps.Values(f.daemons))) })
	for _, name := range directors {
		f.startDaemon(name, "director", "-c", f.cluster.Path(name+".yaml"))
	}
	for _, name := range gateways {
		f.startDaemon(name, "agent", "-c", f.cluster.Path(name+".yaml"))
	}
	for _, r := range regionSpecs {
		f.await(r.name+" is ready and routed to", func() bool { return f.isRouted(r) && f.hasAllPods(r) })
	}
	f.startDaemon(viaConnect, "connect", "http://"+f.entry("ns1").String(), "--listen", f.entry(viaConnect).String())
	f.await("rhumb connect serves", func() bool { return f.get(viaConnect, f.entry(viaConnect).String()+"/v2/health/live") != nil })
	return f
}

// openWAN connects the hosts. There is no delay, since locations alone rank the regions.
func (f *fleet) openWAN() {
	options := wan.DefaultOptions()
	options.All.Delay = new(time.Duration(0))
	for _, host := range allHosts {
		options.Sites = append(options.Sites, wan.Place{Name: host})
	}
	var err error
	f.wan, err = wan.Open(f.Context(), options)
	f.must(err)
	var forwarding sync.WaitGroup
	forwarding.Go(func() { f.expectNoError(f.wan.Run(f.Context())) })
	f.Cleanup(func() {
		forwarding.Wait()
		f.expectNoError(f.wan.Close())
	})
}

func (f *fleet) startPods(r regionSpec) {
	var models []tritontest.Model
	for _, name := range r.models {
		model := tritontest.DefaultModel(name)
		model.Slots, model.InterToken, model.BatchPenalty = r.slots, interToken, 0
		models = append(models, model)
	}
	boundPrompts := new(atomic.Int64)
	f.boundPrompts[r.name] = boundPrompts
	for _, host := range r.pods {
		listen := func(ctx context.Context, network, address string) (l net.Listener, err error) {
			err = f.wan.Do(host, func() (err error) {
				l, err = new(net.ListenConfig).Listen(ctx, network, address)
				return err
			})
			return tap.Count(l, marker, boundPrompts), err
		}
		ip := f.addr(host).String()
		f.pods[host] = tritontest.New(tritontest.Options{
			Name: host, Models: models, Listen: listen, ExitTimeout: 5 * time.Second,
			Addr: ip + ":8000", GRPCAddr: ip + ":8001", MetricsAddr: ip + ":8002", OpenAIAddr: ip + ":9000",
		})
		f.must(f.pods[host].Start(f.Context()))
		f.Cleanup(f.pods[host].Close)
	}
}

func (f *fleet) startDaemon(host string, args ...string) {
	inSite := f.wan.Command(host, *binary, args...)
	f.daemons[host] = f.cluster.Process(host, inSite.Path, inSite.Args[1:]...)
	f.must(f.daemons[host].Start())
}

func (f *fleet) addr(host string) netip.Addr {
	site, err := f.wan.Site(host)
	f.expectNoError(err)
	return site.Addr4()
}

// entry returns the address at which a host takes clients' requests.
func (f *fleet) entry(host string) netip.AddrPort {
	return netip.AddrPortFrom(f.addr(host), gatewayPort)
}

func (f *fleet) dialFrom(host string) requester.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return f.wan.Dial(ctx, host, network, address)
	}
}

// get sends a GET request from a host. It returns the body of a 200 response, or else nil.
func (f *fleet) get(host, target string) []byte {
	fromHost := http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DialContext: f.dialFrom(host), DisableKeepAlives: true}}
	req, _ := http.NewRequest(http.MethodGet, "http://"+target, nil) // the targets are valid
	if token := f.cluster.AdminToken(req.URL.Host); token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	res, err := fromHost.Do(req)
	if err != nil {
		return nil
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK {
		return nil
	}
	return body
}

func (f *fleet) getAdmin(host, path string) []byte { return f.get(host, "127.0.0.1:8088"+path) }

// isRouted reports whether every director lists the region for each of its models.
func (f *fleet) isRouted(r regionSpec) bool {
	for _, director := range directors {
		for _, model := range r.models {
			route := f.get(viaConnect, fmt.Sprintf("%s/v1/route?model=%s", f.entry(director), model))
			if !strings.Contains(string(route), r.name+".test") {
				return false
			}
		}
	}
	return true
}

// hasAllPods reports whether every gateway of the region sends requests to all of its pods.
func (f *fleet) hasAllPods(r regionSpec) bool {
	for _, gateway := range r.gateways {
		var models []struct {
			Pods int `json:"pods_taking"`
		}
		_ = json.Unmarshal(f.getAdmin(gateway, "/api/v1/models"), &models) // no response counts as no pods
		taking := 0
		for _, m := range models {
			taking += m.Pods
		}
		if taking < len(r.pods)*len(r.models) {
			return false
		}
	}
	return true
}

// await waits for a condition, and ends the test if a daemon exits meanwhile.
func (f *fleet) await(what string, condition func() bool) {
	f.Helper()
	for deadline := f.now() + patience; !condition(); client.Pause(f.Context(), pollEvery) {
		f.must(f.cluster.PollExit())
		if f.now() > deadline {
			f.Fatalf("timed out after %v waiting for: %s", patience, what)
		}
	}
}

// expectNoError is like must, for goroutines other than the test's.
func (f *fleet) expectNoError(err error) {
	f.Helper()
	if err != nil {
		f.Error(err)
	}
}
