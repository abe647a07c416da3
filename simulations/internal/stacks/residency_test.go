package stacks

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

// sender is one way to bind a request to the geography eu.
type sender struct {
	name, key string
	url       string // empty to look up host in DNS
	host      string
	header    bool
}

var senders = []sender{
	{name: "key", key: "eu", url: "http://127.78.1.1:8080", host: zone},
	{name: "header", key: "any", url: "http://127.78.1.1:8080", host: zone, header: true},
	{name: "outside name", key: "any", url: "http://127.78.1.1:8080", host: "llm.outside.test"},
	{name: "name in DNS", key: "any", host: "eu." + zone},
	{name: "name at the redirector", key: "any", url: redirector, host: "eu." + zone},
	{name: "header at the redirector", key: "any", url: redirector, header: true},
	{name: "key through connect", key: "eu", url: connectURL},
	{name: "header through connect", key: "any", url: connectURL, header: true},
}

// TestResidency sends marked prompts through overload, pod failure, drain and region loss. The second region of their
// geography is farther away than the four that are ordinary spillover targets.
func TestResidency(t *testing.T) {
	if *rhumb == "" {
		t.Skip("run make suite NAME=stacks")
	}
	near, far := &region{name: "paris", location: "aws/eu-west-3", geography: "eu"}, &region{name: "helsinki", location: "{lat: 60.2, lon: 24.9}", geography: "eu"}
	outside := []*region{
		{name: "london", location: "aws/eu-west-2", geography: "uk"}, {name: "zurich", location: "aws/eu-central-2", geography: "ch"},
		{name: "cardiff", location: "{lat: 51.5, lon: -3.2}"}, {name: "geneva", location: "{lat: 46.2, lon: 6.1}"},
	}
	for _, r := range append([]*region{far}, outside...) {
		r.slots = 32 // each source's spillover budget is only a share of the free slots
	}
	f := startFleet(t, append([]*region{near, far}, outside...)...)
	for _, r := range f.regions {
		rhumbtest.Eventually(t, patience, func() bool {
			route, _ := get(t.Context(), redirector+"/v1/route")
			return strings.Contains(route, r.name) && f.send(t.Context(), sender{key: "any", url: r.url()}, plainPrompt).served()
		}, r.name+" serves")
	}
	f.startConnect()
	rhumbtest.Eventually(t, patience, func() bool { return f.send(t.Context(), sender{key: "any", url: connectURL}, plainPrompt).served() }, "connect serves")

	for _, r := range outside {
		if got := f.send(t.Context(), sender{key: "eu", url: r.url()}, marker); got.status != http.StatusMisdirectedRequest || got.served() {
			t.Errorf("a bound key at %s got %s", r, got)
		}
	}
	f.phase("overload", 3, senders, func() {})
	if n := f.records(near, func(r usage.Record) bool { return r.Key == "eu" && r.SpilledTo == far.name && r.Geography == "eu" }); n == 0 {
		t.Errorf("no record of %s shows that the bound key spilled over to %s", near, far)
	}
	f.phase("pod failure", 1, senders, near.pod.Crash)
	f.must(near.pod.Start(t.Context()))
	f.phase("drain", 1, senders, func() { f.operate("drain", far.name, "--reason", "check", "--force") })
	f.operate("undrain", far.name)
	f.phase("region loss", 1, senders[3:], func() { f.must(near.agent.Kill()) })

	far.pod.Crash()
	for _, s := range senders[3:] {
		rhumbtest.Eventually(t, patience, func() bool {
			got := f.send(t.Context(), s, marker)
			return got.status == http.StatusServiceUnavailable && got.reason != ""
		}, s.name+" gets a typed error when the geography has no pod")
	}
	var escaped int64
	for _, r := range f.regions {
		t.Logf("%-24s got %4d marked and %4d other prompts", r, r.marked.Load(), r.plain.Load())
		if slices.Contains(outside, r) {
			escaped += r.marked.Load()
		}
	}
	if escaped > 0 {
		t.Errorf("%d marked prompts reached pods outside their geography", escaped)
	}
	if f.records(near, func(r usage.Record) bool { return r.SpilledTo != "" && r.Geography != "eu" }) == 0 {
		t.Error("no unrestricted request spilled out of the geography, so the check shows nothing")
	}
	f.must(f.cluster.PollExit())
}

// phase runs clients of every sender, and unrestricted ones, and injects a fault under them. It ends when each sender
// has been served several times since the fault.
func (f *fleet) phase(name string, clients int, from []sender, fault func()) {
	const wanted = 5
	var mu sync.Mutex
	var running sync.WaitGroup
	served, results := map[string]int{}, map[string]int{}
	ctx, stop := context.WithCancel(f.Context())
	defer func() { f.Logf("%s: %v", name, results) }()
	defer running.Wait()
	defer stop()
	for range clients {
		running.Go(func() {
			for ; ctx.Err() == nil; client.Pause(ctx, 20*time.Millisecond) {
				f.send(ctx, sender{key: "any", url: f.regions[0].url(), host: zone}, plainPrompt)
			}
		})
		for _, s := range from {
			running.Go(func() {
				for ; ctx.Err() == nil; client.Pause(ctx, 50*time.Millisecond) {
					got := f.send(ctx, s, marker)
					if ctx.Err() != nil {
						return
					}
					mu.Lock()
					if results[got.String()]++; got.served() {
						served[s.name]++
					}
					mu.Unlock()
				}
			})
		}
	}
	allServed := func(times int) func() bool {
		return func() bool {
			mu.Lock()
			defer mu.Unlock()
			return len(served) == len(from) && slices.Min(slices.Collect(maps.Values(served))) >= times
		}
	}
	rhumbtest.Eventually(f, patience, allServed(1), name+": every sender is served before the fault")
	fault()
	mu.Lock()
	clear(served)
	mu.Unlock()
	rhumbtest.Eventually(f, patience, allServed(wanted), name+": every sender is served after the fault")
}

// result is the outcome of one request.
type result struct {
	status int // 0 if there was no response
	reason string
	whole  bool
}

func (r result) served() bool { return r.status == http.StatusOK && r.whole }

func (r result) String() string {
	switch {
	case r.status == 0:
		return "no-response"
	case r.status == http.StatusOK && !r.whole:
		return "cut"
	default:
		return strings.TrimSuffix(fmt.Sprintf("%d/%s", r.status, r.reason), "/")
	}
}

// send requests a short stream.
func (f *fleet) send(ctx context.Context, s sender, prompt string) result {
	res, err := f.post(ctx, s, "/v2/models/llama/generate_stream", fmt.Sprintf(`{"text_input":%q,"stream":true,"max_tokens":12}`, prompt))
	if err != nil {
		return result{}
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	return result{res.StatusCode, res.Header.Get("Rhumb-Reason"), err == nil && !strings.Contains(string(text), `"error"`)}
}

func (f *fleet) post(ctx context.Context, s sender, path, body string) (*http.Response, error) {
	if s.url == "" {
		s.url = "http://" + lookUp(ctx, s.host) + ":8080"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Host = s.host
	req.Header.Set("X-Api-Key", f.tokens[s.key])
	req.Header.Set("Rhumb-Max-Wait", "3s")
	if s.header {
		req.Header.Set(core.GeographyHeader, "eu")
	}
	return direct.Do(req)
}

var direct = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: patience}

func get(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	res, err := direct.Do(req)
	if err != nil {
		return "", err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(res.Body)
	return string(text), err
}

// lookUp returns the director's answer for a host. Without one, it returns an address at which nothing listens.
func lookUp(ctx context.Context, host string) string {
	reply, _, err := new(dns.Client).ExchangeContext(ctx, new(dns.Msg).SetQuestion(host+".", dns.TypeA), directorIP+":5300")
	if err == nil && len(reply.Answer) > 0 {
		if a, ok := reply.Answer[0].(*dns.A); ok {
			return a.A.String()
		}
	}
	return directorIP
}

// records counts the matching lines of a region's usage file.
func (f *fleet) records(r *region, match func(usage.Record) bool) (n int) {
	for line := range strings.Lines(f.file(r.name + ".jsonl")) {
		var rec usage.Record
		if json.Unmarshal([]byte(line), &rec) == nil && match(rec) {
			n++
		}
	}
	return n
}
