package proxy_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func limits(change func(*proxy.Limits)) func(*options) {
	return func(o *options) { change(&o.Limits) }
}

func TestPodStallsBeforeResponse(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		gone := make(chan struct{})
		g := newRig(t, limits(func(l *proxy.Limits) { l.FirstByte = 30 * time.Millisecond }),
			startPod(t, stepPod(nil, gone)), startPod(t, echo("b")))
		res, text, err := g.post("/v2/models/llama/generate_stream", "{}")
		if err != nil {
			t.Fatal(err)
		}
		// Not retried, because the pod may still be working on it.
		if res.StatusCode != http.StatusGatewayTimeout {
			t.Errorf("status %d %s, want 504", res.StatusCode, text)
		}
		<-gone
		g.ended(core.EndTimeout, 1)
		if got := g.observations(); len(got) != 0 { // some requests are slow
			t.Errorf("saw %v", got)
		}
	})
}

func TestPodStallsMidResponse(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		words, gone := make(chan string, 1), make(chan struct{})
		words <- "one"
		g := newRig(t, limits(func(l *proxy.Limits) { l.Token = time.Second }), startPod(t, stepPod(words, gone)))
		_, text, err := g.post("/v2/models/llama/generate_stream", "{}")
		wantTerminal(t, text, err)
		<-gone
		g.ended(core.EndTimeout, 1)
	})
}

// TestTotalTimeoutAttribution checks that the total timeout blames a pod only if it was
// unresponsive for most of that time.
func TestTotalTimeoutAttribution(t *testing.T) {
	const total = 400 * time.Millisecond
	hung := func(t *testing.T) string {
		pod, _ := holdingPod(t)
		return pod
	}
	writes := func(t *testing.T) string {
		return startPod(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "text/event-stream")
			for tick := time.NewTicker(total / 20); ; {
				_, _ = io.WriteString(w, "data: {\"text_output\":\"a\"}\n\n")
				_ = http.NewResponseController(w).Flush()
				select {
				case <-r.Context().Done():
					return
				case <-tick.C:
				}
			}
		})
	}
	for _, c := range []struct {
		name, sent string // of a body of two bytes
		pod        func(*testing.T) string
		status     string
		end        core.End
	}{
		{"the pod is silent", "{}", hung, "504", core.EndTimeout},
		{"the client sends slowly", "{", hung, "504", core.EndOverdue},
		{"the pod writes", "{}", writes, "200", core.EndOverdue},
	} {
		runInVirtualTime(t, c.name, func(t *testing.T) {
			g := newRig(t, limits(func(l *proxy.Limits) { l.Total = total }), c.pod(t))
			conn := g.dial()
			_, _ = io.WriteString(conn, "POST /v2/models/llama/generate_stream HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 2\r\n\r\n"+c.sent)
			answer, _ := io.ReadAll(conn)
			if !strings.HasPrefix(string(answer), "HTTP/1.1 "+c.status) {
				t.Errorf("it was answered %q", answer)
			}
			g.ended(c.end, 1)
		})
	}
}

func TestStreamMayTakeLongerThanAnyOneWait(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		const events, limit = 30, 1500 * time.Millisecond
		g := newRig(t, limits(func(l *proxy.Limits) { l.FirstByte, l.Token, l.ClientStall, l.BodyStall = limit, limit, limit, limit }),
			startPod(t, func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.Copy(io.Discard, r.Body)
				w.Header().Set("Content-Type", "text/event-stream")
				tick := time.NewTicker(limit / 20)
				defer tick.Stop()
				for i := range events {
					<-tick.C
					fmt.Fprintf(w, "data: %d\n\n", i)
					_ = http.NewResponseController(w).Flush()
				}
			}))
		begun := time.Now()
		_, text, err := g.post("/v2/models/llama/generate_stream", "{}")
		if err != nil || strings.Count(text, "data: ") != events {
			t.Fatalf("%d events, %v", strings.Count(text, "data: "), err)
		}
		if took := time.Since(begun); took < limit {
			t.Errorf("the stream took %v, too little to show anything", took)
		}
		g.ended(core.EndServed, 1)
	})
}

func TestClientThatDoesNotRead(t *testing.T) {
	gone := make(chan struct{})
	g := newRig(t, limits(func(l *proxy.Limits) { l.ClientStall = 50 * time.Millisecond }),
		startPod(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			defer close(gone)
			block := make([]byte, 64<<10)
			for r.Context().Err() == nil {
				if _, err := w.Write(block); err != nil {
					return
				}
			}
		}))
	c := g.dial()
	_, err := io.WriteString(c, "POST /v2/models/llama/generate_stream HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}")
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-gone:
	case <-time.After(patience):
		t.Fatal("the pod still writes to a client that does not read")
	}
	g.ended(core.EndClientGone, 1)
}

func TestInvalidBodiesAreClientErrors(t *testing.T) {
	const head = "POST /v2/models/llama/generate HTTP/1.1\r\nHost: x\r\n"
	small := limits(func(l *proxy.Limits) { l.Body, l.Buffer, l.BodyStall = 1000, 100, 300*time.Millisecond })
	chunk := func(n int) string { return fmt.Sprintf("%x\r\n%s\r\n", n, strings.Repeat("x", n)) }
	tests := []struct {
		name, payload string
		want          int
	}{
		{"longer than allowed, announced", head + "Content-Length: 1001\r\n\r\n", 413},
		{"longer than allowed, found out", head + "Transfer-Encoding: chunked\r\n\r\n" + chunk(1001) + "0\r\n\r\n", 413},
		{"longer than allowed, with Expect: 100-continue", head + "Content-Length: 1001\r\nExpect: 100-continue\r\n\r\n", 413},
		{"stalls before it is read", head + "Content-Length: 50\r\n\r\n{", 408},
		{"stalls while it streams", head + "Content-Length: 500\r\n\r\n{", 408},
		{"chunk size is not hex", head + "Transfer-Encoding: chunked\r\n\r\nxyz\r\n", 400},
		{"chunk size is negative", head + "Transfer-Encoding: chunked\r\n\r\n-1\r\n", 400},
		{"chunk size has 0x", head + "Transfer-Encoding: chunked\r\n\r\n0x1\r\na\r\n0\r\n\r\n", 400},
		{"chunk size overflows", head + "Transfer-Encoding: chunked\r\n\r\nfffffffffffffffff\r\na\r\n", 400},
		{"chunk without its end", head + "Transfer-Encoding: chunked\r\n\r\n1\r\nabc\r\n0\r\n\r\n", 400},
		{"bad chunk after the buffer", head + "Transfer-Encoding: chunked\r\n\r\n" + chunk(200) + "xyz\r\n", 400},
		{"Connection names Authorization", head + "Connection: close, Authorization\r\nContent-Length: 2\r\n\r\n{}", 400},
		{"Connection names X-Forwarded-For", head + "Connection: X-Forwarded-For\r\nContent-Length: 2\r\n\r\n{}", 400},
		{"expects something else as well", head + "Expect: y 100-continue\r\nContent-Length: 2\r\n\r\n{}", 417},
		{"expects twice", head + "Expect: 100-continue\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n{}", 417},
	}
	for _, tt := range tests {
		runInVirtualTime(t, tt.name, func(t *testing.T) {
			g := newRig(t, small, startPod(t, echo("a")))
			res, text, err := g.raw(tt.payload)
			if err != nil {
				t.Fatal(err)
			}
			if res.StatusCode != tt.want || !res.Close {
				t.Errorf("status %d %s, close %v; want %d and a closed connection", res.StatusCode, text, res.Close, tt.want)
			}
			if !strings.HasPrefix(text, `{"error":"`) {
				t.Errorf("body %q is not Triton's shape", text)
			}
			if len(g.observations()) != 0 {
				t.Errorf("saw %v: a client must not be able to speak against a pod", g.observations())
			}
			for _, n := range g.metric("rhumb_proxy_replays_total") {
				t.Errorf("%v replays of a client's mistake", n)
			}
		})
	}
}

func TestContinueIsSentWhenTheBodyIsWanted(t *testing.T) {
	g := newRig(t, nil, startPod(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Expect") != "" {
			t.Error("Expect was forwarded to the pod")
		}
		echo("a")(w, r)
	}))
	c := g.dial()
	if _, err := io.WriteString(c, "POST /v2/models/llama/generate HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	in := bufio.NewReader(c)
	if line, err := in.ReadString('\n'); err != nil || !strings.HasPrefix(line, "HTTP/1.1 100") {
		t.Fatalf("got %q, %v; want a 100", line, err)
	}
	_, _ = in.ReadString('\n')
	if _, err := io.WriteString(c, "{}"); err != nil {
		t.Fatal(err)
	}
	res, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, _ := io.ReadAll(res.Body); string(text) != "a:2" {
		t.Errorf("got %q", text)
	}
}

func TestLargeBodyIsRetried(t *testing.T) {
	body := `{"text_input":"` + strings.Repeat("x", 5<<20) + `"}`
	g := newRig(t, nil, rawPod(t, func(c net.Conn) { _ = readRequest(c) }), startPod(t, echo("b")))
	res, text, err := g.post("/v2/models/llama/generate", body)
	if err != nil || res.StatusCode != http.StatusOK || text != fmt.Sprint("b:", len(body)) {
		t.Errorf("got %v %q %v", res, text, err)
	}
	if got := g.metric("rhumb_proxy_replays_total"); len(got) != 1 || got[0] != 1 {
		t.Errorf("retries = %v, want 1", got)
	}
}

func TestPodRespondsWithoutReadingALargeBody(t *testing.T) {
	g := newRig(t, nil, rawPod(t, func(c net.Conn) {
		_, _ = http.ReadRequest(bufio.NewReader(c))
		_, _ = io.WriteString(c, "HTTP/1.1 400 Bad Request\r\nContent-Length: 2\r\n\r\nno")
		<-t.Context().Done()
	}))
	res, text, err := g.post("/v2/models/llama/infer", strings.Repeat("x", 10<<20))
	if err != nil || res.StatusCode != http.StatusBadRequest || text != "no" {
		t.Errorf("got %v %q %v; want the pod's own 400", res, text, err)
	}
	g.ended(core.EndServed, 1)
}
