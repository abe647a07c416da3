package stacks

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
)

var llamaTools = flag.String("llama", "", "the `folder` in which llama-server and its model are installed")

const (
	providerIP          = "127.78.0.9"
	providerCap         = 2500 // tokens
	providerConcurrency = 2
	// The arguments are the fleet's directory and the provider's address.
	nginxConfig = `
daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
  client_body_temp_path %[1]s; proxy_temp_path %[1]s; fastcgi_temp_path %[1]s; uwsgi_temp_path %[1]s; scgi_temp_path %[1]s;
  log_format seen '$request_method $request_uri $status $http_authorization $http_x_api_key $http_x_forwarded_for';
  server {
    listen %[2]s:8443 ssl http2;
    ssl_certificate provider.pem; ssl_certificate_key provider-tls.key;
    access_log access.log seen;
    if ($http_authorization != "Bearer sk-operator") { return 401; }
    location /openai/v1/ { proxy_pass http://%[2]s:8000/v1/; proxy_http_version 1.1; proxy_buffering off; }
  }
}
`
	// It continues agentConfig.
	providerConfig = `
  providers:
    - name: acme
      url: https://%s:8443/openai/v1
      credential_file: provider.key
      ca_file: provider.pem
      models: [{name: llama, as: acme/smol}]
      geographies: [us]
      concurrency: %d
      tokens_per_day: %d
`
	accessLine = "POST /openai/v1/chat/completions 200 Bearer sk-operator - -\n"
)

// TestProvider has llama-server behind NGINX as the provider of three regions with simulated pods.
func TestProvider(t *testing.T) {
	if *rhumb == "" {
		t.Skip("run make suite NAME=stacks")
	}
	providers := fmt.Sprintf(providerConfig, providerIP, providerConcurrency, providerCap)
	f := startFleetWithProvider(t, providers, &region{name: "paris", location: "aws/eu-west-3"}, &region{name: "dublin", location: "aws/eu-west-1"},
		&region{name: "stockholm", location: "aws/eu-north-1"})
	f.fillFleet()
	f.killAllPods()
	f.loseRegions()
	f.exhaustCap()
	if log := f.file("access.log"); strings.ReplaceAll(log, accessLine, "") != "" {
		t.Errorf("the provider got a probe, or a client's key or address:\n%s", strings.ReplaceAll(log, accessLine, ""))
	}
	f.must(f.cluster.PollExit())
}

func startFleetWithProvider(t *testing.T, providers string, regions ...*region) *fleet {
	t.Helper()
	f := &fleet{T: t, cluster: cluster.New(*rhumb, t.TempDir()), regions: regions, tokens: map[string]string{}}
	t.Setenv("RHUMB_HOME", f.cluster.Home())
	f.must(f.cluster.GenerateKeys(t.Context(), []string{"ns1"}, nil))
	f.run("keygen", "operator", "operator")
	f.tokens["free"] = f.run("keys", "create", "free", "--keys", "keys.yaml")
	f.tokens["paid"] = f.run("keys", "create", "paid", "--keys", "keys.yaml", "--provider", "acme")
	f.tokens["eu"] = f.run("keys", "create", "eu", "--keys", "keys.yaml", "--provider", "acme", "--geography", "eu")
	f.addDirector()
	f.addProvider()
	for _, r := range regions {
		f.run("keygen", "region", r.name, "--endpoint", r.url(), "--geography", "eu")
		config := strings.Replace(agentConfig, "name: p, http:", `name: p, openai: "%[2]s:9000", http:`, 1)
		f.write(r.name+".yaml", "%s%s", fmt.Sprintf(config, r.name, r.addr, r.location, podSlots, "keys.yaml"), providers)
		r.agent = f.cluster.Daemon("agent", r.name)
		f.all = append(f.all, r.agent)
		model := tritontest.DefaultModel("llama")
		model.Slots, model.InterToken = podSlots, 20*time.Millisecond
		r.pod = tritontest.New(tritontest.Options{Addr: r.addr.String() + ":8000", OpenAIAddr: r.addr.String() + ":9000", Models: []tritontest.Model{model}})
		f.must(r.pod.Start(t.Context()))
		t.Cleanup(r.pod.Close)
	}
	t.Cleanup(func() {
		if cluster.KillAll(f.all); t.Failed() {
			t.Logf("NGINX:\n%s%s", f.file("nginx.log"), f.file("access.log"))
		}
	})
	f.must(cluster.StartAll(f.all))
	for _, r := range regions {
		rhumbtest.Eventually(t, patience, func() bool {
			route, _ := get(t.Context(), redirector+"/v1/route")
			return strings.Contains(route, r.name) && f.chat(t.Context(), r.url(), "free", true, "1s") == "200 "+r.name
		}, r.name+" serves")
	}
	rhumbtest.Eventually(t, patience, func() bool {
		health, _ := get(t.Context(), "http://"+providerIP+":8000/health")
		return strings.Contains(health, "ok")
	}, "llama-server has loaded its model")
	f.startConnect()
	rhumbtest.Eventually(t, patience, func() bool { return strings.HasPrefix(f.chat(t.Context(), connectURL, "free", true, "1s"), "200") }, "connect serves")
	return f
}

func (f *fleet) addProvider() {
	dir := f.cluster.Path("")
	f.must(process.Run(f.Context(), dir, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
		"-subj", "/CN=acme", "-addext", "subjectAltName=IP:"+providerIP, "-keyout", "provider-tls.key", "-out", "provider.pem"))
	f.write("provider.key", "sk-operator\n")
	f.write("nginx.conf", nginxConfig, dir, providerIP)
	nginx, _ := process.Find("nginx")
	f.all = append(f.all, f.cluster.Process("nginx", nginx, "-e", "stderr", "-p", dir, "-c", "nginx.conf"),
		f.cluster.Process("llama-server", filepath.Join(*llamaTools, "llama-server/bin/llama-server"),
			"--model", filepath.Join(*llamaTools, "model/shallow.gguf"), "--alias", "acme/smol", "--host", providerIP, "--port", "8000",
			"--threads", "1", "--parallel", "4", "--ctx-size", "2048", "--no-cache-prompt", "--cache-ram", "0", "--jinja", "--metrics"))
}

// fillFleet takes the fleet's slots one by one through one gateway.
func (f *fleet) fillFleet() {
	ctx, release := context.WithCancel(f.Context())
	defer release()
	at := f.regions[0].url()
	f.expectOnly("clients that leave one slot free", "200 (paris|dublin|stockholm)", 100, func(ctx context.Context, _ int) string {
		return f.chat(ctx, at, "paid", true, "20s")
	}, len(f.regions)*podSlots-1)
	for i := range len(f.regions) * podSlots {
		res, err := f.beginChat(ctx, at, "paid", true, 100_000, "20s")
		f.must(err)
		defer func() { _ = res.Body.Close() }()
		if res.Header.Get("Rhumb-Region") == "" || res.StatusCode != http.StatusOK {
			f.Fatalf("slot %d: %s from provider %q", i+1, res.Status, res.Header.Get("Rhumb-Provider"))
		}
	}
	if log := f.file("access.log"); log != "" {
		f.Errorf("the provider got requests while a region had a slot:\n%s", log)
	}
	rhumbtest.Eventually(f, patience, func() bool { return f.chat(ctx, at, "paid", true, "20s") == "200 acme" }, "the provider serves when the fleet is full")
	if got := f.chat(ctx, at, "free", true, "1s"); got != "429 paris" {
		f.Errorf("a key without providers got %s from a full fleet", got)
	}
	f.expectBoundRefused("overload", senders)
}

// expectBoundRefused sends marked prompts of keys that list the provider, which is in another geography.
func (f *fleet) expectBoundRefused(when string, from []sender) {
	f.expectOnly("bound requests in "+when, "(429|503) [a-z]*", len(from), func(ctx context.Context, i int) string {
		s := from[i]
		s.key = strings.Replace(s.key, "any", "paid", 1)
		body := fmt.Sprintf(`{"model":"llama","messages":[{"role":"user","content":%q}],"stream":true,"max_tokens":8}`, marker)
		res, err := f.post(ctx, s, "/v1/chat/completions", body)
		if err != nil {
			return err.Error()
		}
		_ = res.Body.Close()
		return fmt.Sprint(res.StatusCode, " ", res.Header.Get("Rhumb-Region"))
	}, len(from))
}

// loseRegions drains one region and kills another, while no region has pods.
func (f *fleet) loseRegions() {
	drained, lost := f.regions[0], f.regions[1]
	f.operate("drain", drained.name, "--reason", "check", "--force")
	f.expectBoundRefused("a drain", senders)
	f.operate("undrain", drained.name)
	f.must(lost.agent.Kill())
	rhumbtest.Eventually(f, patience, func() bool {
		return strings.Contains(f.file("ns1.log"), "to=lost")
	}, "the director notices the loss")
	f.expectBoundRefused("region loss", senders)
	f.must(lost.agent.Start())
	rhumbtest.Eventually(f, patience, func() bool { return f.chat(f.Context(), lost.url(), "paid", true, "7s") == "200 acme" }, lost.name+" is back")
}

// killAllPods sends requests in every way, from the moment that the pods die until after the fleet has noticed.
func (f *fleet) killAllPods() {
	for _, r := range f.regions {
		r.pod.Crash()
	}
	ways := []string{f.regions[1].url(), f.regions[2].url(), redirector, connectURL, ""}
	send := func(ctx context.Context, i int) string {
		if ways[i] == "" {
			return f.chat(ctx, "http://"+lookUp(ctx, "llama."+zone)+":8080", "paid", false, "20s")
		}
		return f.chat(ctx, ways[i], "paid", i%2 == 1, "20s")
	}
	f.expectOnly("as the pods die", "200 acme", 3*len(ways), send, len(ways))
	f.expectBoundRefused("pod failure", senders)
	f.expectOnly("five seconds later", "200 acme", 2*len(ways), send, len(ways))
}

// exhaustCap sends requests to all agents until they refuse, and compares the cap with llama-server's own counts.
func (f *fleet) exhaustCap() {
	var clients sync.WaitGroup
	for _, r := range f.regions {
		clients.Go(func() {
			for i := 0; i < providerCap && f.chat(f.Context(), r.url(), "paid", i%2 == 0, "5s") == "200 acme"; i++ {
				continue
			}
		})
	}
	clients.Wait()
	last := f.regions[2]
	var recorded, largest int64
	for _, r := range f.regions {
		n := f.records(r, func(rec usage.Record) bool {
			if rec.Provider == "acme" && rec.Geography == "us" && rec.Key == "paid" && !rec.Estimated {
				recorded, largest = recorded+rec.Total(), max(largest, rec.Total())
			}
			return rec.Provider != ""
		})
		if f.Logf("%s sent %d requests to the provider", r.name, n); n == 0 {
			f.Error("that agent took no part")
		}
	}
	f.must(last.agent.Kill())
	f.must(last.agent.Start())
	rhumbtest.Eventually(f, patience, func() bool { return strings.HasPrefix(f.chat(f.Context(), last.url(), "paid", true, "7s"), "503") }, "a restarted agent refuses")
	metrics, err := get(f.Context(), "http://"+providerIP+":8000/metrics")
	f.must(err)
	var used int64
	for _, match := range regexp.MustCompile(`(?m)^llamacpp:(?:prompt_tokens|tokens_predicted)_total (\d+)`).FindAllStringSubmatch(metrics, -1) {
		n, _ := strconv.ParseInt(match[1], 10, 64)
		used += n
	}
	f.Logf("cap %d tokens; llama-server counted %d, and the records have %d, at most %d each", providerCap, used, recorded, largest)
	// Each agent may have one request in progress, and one that has ended but that gossip has yet to report.
	if used != recorded || used < providerCap || used > providerCap+2*int64(len(f.regions))*largest {
		f.Error("the cap did not hold")
	}
}

// expectOnly has clients send at least n requests between them, whose results must all match a pattern.
func (f *fleet) expectOnly(what, pattern string, n int, send func(ctx context.Context, client int) string, clients int) {
	var running sync.WaitGroup
	var mu sync.Mutex
	var sent atomic.Int64
	results := map[string]int{}
	for i := range clients {
		running.Go(func() {
			for more := true; more; more = sent.Add(1) < int64(n) {
				got := send(f.Context(), i)
				mu.Lock()
				results[got]++
				mu.Unlock()
				client.Pause(f.Context(), 10*time.Millisecond)
			}
		})
	}
	running.Wait()
	f.Logf("%s: %v", what, results)
	for got := range results {
		if !regexp.MustCompile("^" + pattern + "$").MatchString(got) {
			f.Errorf("%s: got %s", what, got)
		}
	}
}

func (f *fleet) beginChat(ctx context.Context, url, key string, stream bool, tokens int, maxWait string, members ...string) (*http.Response, error) {
	body := fmt.Sprintf(`{%s"model":"llama","messages":[{"role":"user","content":"Count."}],"stream":%t,"max_tokens":%d}`, strings.Join(members, ""), stream, tokens)
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url+"/v1/chat/completions", strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-Api-Key", f.tokens[key])
	req.Header.Set("Rhumb-Max-Wait", maxWait)
	return direct.Do(req)
}

// chat returns the status of a short request and the region or provider that responded, or else what went wrong.
func (f *fleet) chat(ctx context.Context, url, key string, stream bool, maxWait string, members ...string) string {
	res, err := f.beginChat(ctx, url, key, stream, 8, maxWait, members...)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = res.Body.Close() }()
	if text, err := io.ReadAll(res.Body); res.StatusCode == http.StatusOK && (err != nil || !strings.Contains(string(text), `"finish_reason":"`)) {
		return fmt.Sprintf("cut: %v: %s", err, text)
	}
	return fmt.Sprint(res.StatusCode, " ", res.Header.Get("Rhumb-Provider"), res.Header.Get("Rhumb-Region"))
}
