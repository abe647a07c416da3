package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// steerable is an engine or a provider that decodes requests as Ollama does. Some fields make it slow, or make it
// refuse a request whatever its load. It fails the test if a client gets to steer it.
type steerable struct {
	t         *testing.T
	tokenized atomic.Int64
}

func (e *steerable) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method == http.MethodGet {
		_, _ = io.WriteString(w, `{"object":"list","data":[{"id":"llama"}]}`)
		return
	}
	var q struct {
		Model, RID, Documents, Grammar string
		Priority, Refuse, N            int
	}
	_ = json.NewDecoder(r.Body).Decode(&q)
	if q.Model != "llama" || q.RID != "" || q.Priority != 0 || r.Header.Get("X-Prefiller-Host-Port") != "" {
		e.t.Errorf("the engine got %+v with %v", q, r.Header)
	}
	if r.URL.Path == "/tokenize" {
		e.tokenized.Add(1)
	}
	if q.Refuse != 0 {
		http.Error(w, `{"error":{"message":"refused"}}`, q.Refuse)
		return
	}
	<-time.After(100*time.Millisecond + time.Duration(len(q.Documents))*10*time.Microsecond + time.Duration(len(q.Grammar))*time.Second)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Got-Tenant", r.Header.Get("X-Smg-Tenant-Id"))
	_, _ = io.WriteString(w, hostedChunk+strings.ReplaceAll(hostedEnd, "00", ""))
}

// steeringRegion starts a region with two steerable pods, and a provider of the model "hosted".
func (m *members) steeringRegion(id core.RegionID, e *steerable) *site {
	o, pods := m.options(id, "llama")
	specs := podsOf(m.t, &o)
	for i := range specs {
		specs[i].OpenAI = m.serve(e)
	}
	setPods(m.t, &o, specs)
	o.Controls = []string{"x-smg-tenant-id"}
	o.Providers = []provider.Config{{
		Name: "acme", URL: "http://" + m.serve(e).String(), Models: map[core.ModelName]string{"hosted": "llama"}, TokensPerDay: 20_000_000,
	}}
	key := func(id string, limits quota.Limits) keyring.Key {
		return keyring.Key{ID: id, Models: []core.ModelName{"llama", "hosted"}, Providers: []string{"acme"}, Limits: limits}
	}
	limits := quota.Limits{TokensPerDay: 1_000_000}
	o.Keys = ringWith(m.t, key("good", quota.Limits{}), key("bad", limits), key("worse", limits), key("spent", quota.Limits{RequestsPerMinute: 1}))
	return m.start(o, pods)
}

// steer sends a completion with further fields, and returns its status, who served it and the tenant header that it got.
func (s *site) steer(key, path, fields string, patience time.Duration) string {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.url(path), strings.NewReader(`{"prompt":"hi","stream":true,`+fields+`}`))
	r.Header = http.Header{"Authorization": {"Bearer " + tokenOf(key)}, "X-Prefiller-Host-Port": {"worker.invalid:1"}, "X-Smg-Tenant-Id": {key}}
	res, err := s.client.Do(r)
	if err != nil {
		return err.Error()
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return fmt.Sprint(res.StatusCode, " ", res.Header.Get("Rhumb-Provider"), res.Header.Get(proxy.RegionHeader), " ", res.Header.Get("X-Got-Tenant"))
}

// testSteering has two keys try each way of moving what tenants share, while a third must see no change.
func testSteering(m *members) {
	const path, local, hosted = "/v1/completions", `"model":"llama"`, `"model":"hosted"`
	m.slots, m.count = 16, 2
	e := &steerable{t: m.t}
	us, eu := m.steeringRegion("us-east", e), m.steeringRegion("eu-west", e)
	behave := func(rounds int, beside string) {
		for range rounds {
			for fields, want := range map[string]string{local: "200 us-east good", hosted: "200 acme "} {
				if got := us.steer("good", path, fields, 150*time.Millisecond); got != want {
					m.t.Errorf("beside %.60s: got %q, want %q", beside, got, want)
				}
			}
			// Directors choose a region by these figures.
			if s := us.pool.Models(time.Now(), nil)[0]; s.Slots != core.Slots(32) || s.Failing != 0 || s.Speed.Usual != 0 || s.StartSpeed.Usual != 0 || s.StartSpeed.Took > 130_000 {
				m.t.Errorf("beside %.60s: the region reports %+v", beside, s)
			}
			<-time.After(250 * time.Millisecond)
		}
	}
	<-time.After(10 * time.Second) // a provider with a cap waits for the fleet's counts
	behave(10, "no other key")
	row := spillRowFrom("us-east", "llama", eu.target(32))
	row.Table = 1
	m.sends(us, row)
	for _, c := range []struct {
		fields   string
		patience time.Duration
	}{
		{local + `,"grammar":"x"`, 2 * time.Second},
		{local + `,"refuse":503`, time.Second},
		{local + `,"refuse":500`, time.Second},
		{local + `,"Model":"large"`, time.Second},
		{local + `,"rid":"1","priority":-9`, 50 * time.Millisecond},
		{local + `,"documents":"` + strings.Repeat("ab c", 15_000) + `"`, time.Second},
		{hosted + `,"refuse":429`, time.Second},
		{hosted + `,"refuse":500`, time.Second},
		{hosted + `,"n":100000,"max_tokens":100000`, 50 * time.Millisecond},
	} {
		var hostile sync.WaitGroup
		for i, key := range []string{"bad", "worse", "bad", "worse"} {
			hostile.Go(func() {
				<-time.After(time.Duration(i) * 210 * time.Millisecond)
				for end := time.Now().Add(4 * time.Second); time.Now().Before(end); <-time.After(200 * time.Millisecond) {
					us.steer(key, path, c.fields, c.patience)
				}
			})
		}
		behave(12, c.fields)
		hostile.Wait()
	}
	for range 3 {
		us.steer("spent", "/tokenize", local, time.Second)
	}
	if n := e.tokenized.Load(); n != 1 {
		m.t.Errorf("a key with one request a minute had %d texts tokenized", n)
	}
}
