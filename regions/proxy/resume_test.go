package proxy_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// loaded is the default model fingerprint.
var loaded = core.Fingerprint{Version: 1, ConfigHash: 7}

// withResume makes a rig resume llama's streams.
func withResume(tb testing.TB) func(*options) {
	profile, err := resume.NewProfile("vllm")
	if err != nil {
		tb.Fatal(err)
	}
	return func(o *options) {
		o.ExposePod, o.Admit.MaxWait = true, patience
		o.Routes = map[core.ModelName]proxy.Route{llama: {Profile: profile}}
	}
}

// setFingerprints tells the rig's pool the fingerprints of its pods.
func (g *rig) setFingerprints(pods int) {
	for i := range pods {
		g.pool.SetFacts(time.Now(), core.PodID(rune('a'+i)), llama, core.Facts{Fingerprint: loaded})
	}
}

// textOf joins a stream's text.
func textOf(t *testing.T, events string) string {
	t.Helper()
	var text strings.Builder
	for event := range strings.SplitSeq(events, "\n\n") {
		data, ok := strings.CutPrefix(event, "data: ")
		if !ok {
			continue
		}
		var e struct {
			Text  string `json:"text_output"`
			Error string `json:"error"`
		}
		if err := json.Unmarshal([]byte(data), &e); err != nil || e.Error != "" {
			t.Errorf("event %q: %v", data, err)
		}
		text.WriteString(e.Text)
	}
	return text.String()
}

// crashGate stalls each response of one pod after a fixed number of tokens, until the pod has
// crashed.
type crashGate struct {
	stalled atomic.Int64
	crashed chan struct{}
}

type gatedConn struct {
	net.Conn
	gate   *crashGate
	tokens int // left before the stall
	last   byte
	stall  sync.Once
}

func (c *gatedConn) Read(p []byte) (int, error) {
	if c.tokens == 0 {
		c.stall.Do(func() { c.gate.stalled.Add(1) })
		<-c.gate.crashed
		return 0, io.ErrUnexpectedEOF
	}
	n, err := c.Conn.Read(p)
	for i, b := range p[:n] {
		if b == '\n' && c.last == '\n' {
			if c.tokens--; c.tokens == 0 {
				return i + 1, nil
			}
		}
		c.last = b
	}
	return n, err
}

// TestCrashesAreNotSeen crashes two pods, each ten tokens into all of its responses. Every
// client, streaming or not, must get the same text as without a crash.
func TestCrashesAreNotSeen(t *testing.T) {
	t.Parallel()
	pods, addrs := startTritons(t, 4)
	var gates [2]crashGate
	var crash [2]func()
	for i := range gates {
		gates[i].crashed = make(chan struct{})
		crash[i] = sync.OnceFunc(func() {
			pods[i].Crash()
			close(gates[i].crashed)
		})
		defer crash[i]()
	}
	g := newRig(t, func(o *options) {
		withResume(t)(o)
		o.DialPod = func(ctx context.Context, network, addr string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, addr)
			if i := slices.Index(addrs, addr); err == nil && i < len(gates) {
				c = &gatedConn{Conn: c, gate: &gates[i], tokens: 10}
			}
			return c, err
		}
	}, addrs...)
	g.setFingerprints(len(pods))
	const each, tokens = 40, 80
	var resumed, finished atomic.Int64
	var all sync.WaitGroup
	for i := range 2 * each {
		verb, stream, prompt := "generate", i%2 == 0, fmt.Sprintf("number %d", i)
		if stream {
			verb = "generate_stream"
		}
		body := fmt.Sprintf(`{"text_input":%q,"parameters":{"stream":%v,"max_tokens":%d}}`, prompt, stream, tokens)
		want := strings.Join(tritontest.Tokens("llama", prompt, tokens), "")
		all.Go(func() {
			defer finished.Add(1)
			res, err := g.client.Do(newRequest(t, http.MethodPost, g.url+"/v2/models/llama/"+verb, strings.NewReader(body)))
			if err != nil {
				t.Errorf("%s: %v", verb, err)
				return
			}
			defer res.Body.Close()
			text, err := io.ReadAll(res.Body)
			if err != nil || res.StatusCode != http.StatusOK {
				t.Errorf("%s: %v, status %d: %s", verb, err, res.StatusCode, text)
				return
			}
			if res.Trailer.Get(proxy.ResumedHeader)+res.Header.Get(proxy.ResumedHeader) != "" {
				resumed.Add(1)
			}
			got := ""
			if stream {
				got = textOf(t, string(text))
			} else if err := json.Unmarshal(text, &struct {
				Text *string `json:"text_output"`
			}{&got}); err != nil {
				t.Errorf("%s: %v", text, err)
			} else {
				want = prompt + want
			}
			if got != want {
				t.Errorf("%s %d: got\n%q, want\n%q", verb, i, got, want)
			}
		})
	}
	// A pod crashes only when every request has finished or stalled, so none races the crash.
	rhumbtest.Eventually(t, patience, func() bool {
		return finished.Load()+gates[0].stalled.Load()+gates[1].stalled.Load() == 2*each
	}, "all requests finish or stall")
	interrupted := 2*each - finished.Load()
	crash[0]()
	rhumbtest.Eventually(t, patience, func() bool {
		return finished.Load()+gates[1].stalled.Load() == 2*each
	}, "the first pod's requests resume")
	crash[1]()
	all.Wait()
	if got := resumed.Load(); got == 0 || got != interrupted {
		t.Errorf("resumed %d of %d interrupted responses, want all and at least one", got, interrupted)
	}
	g.ended(core.EndServed, 2*each)
}

// TestBufferedResponseRestarts checks that a buffered response is retried once from scratch
// if resumption is disabled.
func TestBufferedResponseRestarts(t *testing.T) {
	pods, addrs := startTritons(t, 3)
	g := newRig(t, func(o *options) {
		withResume(t)(o)
		route := o.Routes[llama]
		route.NoResume = true
		o.Routes[llama] = route
	}, addrs...)
	cut := int64(0)
	lose := func() bool {
		return slices.ContainsFunc(pods, func(p *tritontest.Pod) bool { return p.CutStreams() > 0 })
	}
	lost := func() bool {
		n := int64(0)
		for _, p := range pods {
			n += p.Stats("llama").CutStreams
		}
		return n == cut
	}
	const body = `{"text_input":"start","parameters":{"max_tokens":100}}`
	want := "start" + strings.Join(tritontest.Tokens("llama", "start", 100), "")
	for _, losses := range []int{1, 2} {
		var all sync.WaitGroup
		all.Go(func() {
			res, text, err := g.post("/v2/models/llama/generate", body)
			switch {
			case err != nil:
				t.Error(err)
			case losses == 1 && (res.StatusCode != http.StatusOK || !strings.Contains(text, want)):
				t.Errorf("status %d: %s", res.StatusCode, text)
			case losses == 2 && res.StatusCode != http.StatusBadGateway:
				t.Errorf("lost twice: status %d: %s", res.StatusCode, text)
			}
		})
		for range losses {
			cut++
			rhumbtest.Eventually(t, patience, lose, "a pod answers")
			rhumbtest.Eventually(t, patience, lost, "it knows that it was cut")
		}
		all.Wait()
	}
}
