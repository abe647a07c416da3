package stacks

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

const (
	gdnsdAddr = "127.78.0.3:5300"
	// The arguments are gdnsd's directory, and the addresses of the preferred region and the other.
	gdnsdConfig = `
options => { listen => "` + gdnsdAddr + `", run_dir => "%[1]s/run", state_dir => "%[1]s/state", udp_threads => 1, tcp_threads => 1 }
service_types => { llama => {
  plugin => http_status, port => 8080, url_path => "/rhumb/health/llama"
  interval => 2, timeout => 1, down_thresh => 1, ok_thresh => 1, up_thresh => 1
} }
plugins => { simplefo => { llama => { service_types => llama, primary => %[2]s, secondary => %[3]s } } }
`
	gdnsdZone = `$TTL 5
@ SOA ns1 host 1 3600 600 86400 5
@ NS ns1
ns1 A 127.78.0.3
llama 5/5 DYNA simplefo!llama
`
)

// TestUnderGdnsd lets gdnsd steer clients by the gateways' health URL. The director answers no query.
func TestUnderGdnsd(t *testing.T) {
	if *rhumb == "" {
		t.Skip("run make suite NAME=stacks")
	}
	near, far := &region{name: "paris", location: "aws/eu-west-3"}, &region{name: "dublin", location: "aws/eu-west-1"}
	f := startFleet(t, near, far)
	f.awaitHealth(near, "200 serving")
	f.awaitHealth(far, "200 serving")
	f.startGdnsd(near, far)
	clients := f.startDNSClients()
	clients.await("at the start", near)

	near.pod.Crash()
	clients.await("without a pod", far)
	f.awaitHealth(near, "503 no-pods")
	f.must(near.pod.Start(t.Context()))
	clients.await("with the pod back", near)

	near.pod.DeadRate(1000)
	clients.await("while the pod fails", far)
	f.awaitHealth(near, "503 failing")
	near.pod.Heal()
	clients.await("after the recovery", near)

	f.operate("drain", near.name, "--reason", "check", "--force")
	clients.await("after the drain", far)
	f.awaitHealth(near, "503 draining")
	f.must(near.agent.Kill())
	clients.await("after the drained agent has stopped", far)
	results := clients.stop()
	if t.Logf("results: %v", results); len(results) != 1 || results["200"] == 0 {
		t.Error("requests failed")
	}

	f.must(near.agent.Start())
	f.operate("drain", far.name, "--reason", "check", "--force")
	f.awaitHealth(near, "200 draining")
	f.awaitHealth(far, "200 draining")
	f.operate("undrain", near.name)
	f.awaitHealth(far, "503 draining")
	f.operate("undrain", far.name)
	near.pod.Crash()
	far.pod.Crash()
	f.awaitHealth(near, "200 no-pods")
	f.awaitHealth(far, "200 no-pods")
	f.must(f.cluster.PollExit())
}

func (f *fleet) awaitHealth(r *region, want string) {
	f.Helper()
	rhumbtest.Eventually(f, patience, func() bool { return healthOf(f.Context(), r.url()) == want }, r.name+" reports "+want)
}

func (f *fleet) startGdnsd(preferred, other *region) {
	program, found := process.Find("gdnsd")
	if !found {
		f.Fatal("gdnsd is not installed")
	}
	f.must(os.MkdirAll(f.cluster.Path("gdnsd/zones"), 0o700))
	f.write("gdnsd/config", gdnsdConfig, f.cluster.Path("gdnsd"), preferred.addr, other.addr)
	f.write("gdnsd/zones/"+zone, gdnsdZone)
	p := f.cluster.Process("gdnsd", program, "-c", f.cluster.Path("gdnsd"), "start")
	f.all = append(f.all, p)
	f.must(p.Start())
	rhumbtest.Eventually(f, patience, func() bool { return askGdnsd(f.Context()) != nil }, "gdnsd answers")
}

func askGdnsd(ctx context.Context) *dns.A {
	reply, _, err := new(dns.Client).ExchangeContext(ctx, new(dns.Msg).SetQuestion("llama."+zone+".", dns.TypeA), gdnsdAddr)
	if err != nil || len(reply.Answer) == 0 {
		return nil
	}
	a, _ := reply.Answer[0].(*dns.A)
	return a
}

// dnsClients send requests to the address that gdnsd gives them, which they keep for its TTL.
type dnsClients struct {
	*fleet
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	servedAt [podSlots]string // the gateway that last served each client
	results  map[string]int
}

func (f *fleet) startDNSClients() *dnsClients {
	ctx, cancel := context.WithCancel(f.Context())
	c := &dnsClients{fleet: f, cancel: cancel, results: map[string]int{}}
	for i := range c.servedAt {
		c.running.Go(func() { c.loop(ctx, i) })
	}
	f.Cleanup(func() { c.stop() })
	return c
}

func (c *dnsClients) loop(ctx context.Context, i int) {
	var url string
	var expires time.Time
	for ; ctx.Err() == nil; client.Pause(ctx, 50*time.Millisecond) {
		if time.Now().After(expires) {
			if a := askGdnsd(ctx); a != nil {
				url, expires = "http://"+a.A.String()+":8080", time.Now().Add(time.Duration(a.Hdr.Ttl)*time.Second)
			}
		}
		got := c.send(context.WithoutCancel(ctx), sender{key: "any", url: url}, plainPrompt)
		c.mu.Lock()
		if c.results[got.String()]++; got.served() {
			c.servedAt[i] = url
		}
		c.mu.Unlock()
	}
}

// await waits until every client has been served anew, through the region's gateway.
func (c *dnsClients) await(when string, r *region) {
	c.Helper()
	begun := time.Now()
	c.mu.Lock()
	clear(c.servedAt[:])
	c.mu.Unlock()
	rhumbtest.Eventually(c, patience, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, url := range c.servedAt {
			if url != r.url() {
				return false
			}
		}
		return true
	}, when+", the clients use "+r.name)
	c.Logf("%s, the clients use %s within %.0f s", when, r.name, time.Since(begun).Seconds())
}

func (c *dnsClients) stop() map[string]int {
	c.cancel()
	c.running.Wait()
	return c.results
}

// healthOf returns the status and the body of a gateway's health URL, or "" if there is no response.
func healthOf(ctx context.Context, gateway string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, gateway+"/rhumb/health/llama", nil)
	if err != nil {
		return ""
	}
	res, err := direct.Do(req)
	if err != nil {
		return ""
	}
	defer func() { _ = res.Body.Close() }()
	body, _ := io.ReadAll(res.Body) // a partial body matches nothing
	return fmt.Sprintf("%d %s", res.StatusCode, bytes.TrimSpace(body))
}
