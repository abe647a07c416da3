package connect

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/regions/agent"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

var quiet = slog.New(slog.DiscardHandler)

// losses are the ways to lose a region, with the pause that each may cause.
var losses = map[string]struct {
	lose  func(*listener)
	pause time.Duration
}{
	"killed":  {(*listener).kill, time.Second},
	"crashed": {(*listener).crash, place.RegionTimeout/2 + time.Second},
	"dropped": {(*listener).drop, place.RegionTimeout + time.Second},
}

func forEachLoss(t *testing.T, f func(g *rig, lose func(*listener), pause time.Duration)) {
	t.Helper()
	for name, loss := range losses {
		t.Run(name, func(t *testing.T) { withRig(t, func(g *rig) { f(g, loss.lose, loss.pause) }) })
	}
}

func TestRequestsSurviveTheLossOfTheirRegionAndAllDirectors(t *testing.T) {
	forEachLoss(t, func(g *rig, lose func(*listener), pause time.Duration) {
		a := g.region("a")
		g.region("b")
		g.connect()
		time.AfterFunc(time.Second, func() {
			lose(a.listener)
			lose(g.director)
		})
		together(30, func(i int) {
			prompt := fmt.Sprint("prompt ", i)
			var r reply
			if i%3 == 0 {
				r = g.generate("any", "llama", prompt)
			} else {
				r = g.post("any", "/v1/completions", fmt.Sprintf(`{"model":"llama","prompt":%q,"max_tokens":%d,"stream":%t}`, prompt, tokens, i%3 == 1))
			}
			if r.text != wholeText("llama", prompt) {
				g.Errorf("request %d got %q, want the text %q", i, r.body, wholeText("llama", prompt))
			}
			if i%3 != 2 && r.pause > pause {
				g.Errorf("stream %d paused for %v, want at most %v", i, r.pause, pause)
			}
		})
		<-time.After(10 * time.Second) // the route has expired
		if r := g.generate("any", "llama", "later"); r.text != wholeText("llama", "later") || r.took > (tokens+1)*tokenGap {
			g.Errorf("a later request took %v and got %q", r.took, r.body)
		}
	})
}

func TestFirstRequestWaitsForASilentDirectorOnlyWithGeographies(t *testing.T) {
	for wait, geographies := range map[time.Duration][]string{place.RouteWait: nil, place.RegionTimeout: {"eu"}} {
		withRig(t, func(g *rig) {
			g.region("a")
			g.endpoints[0]["geographies"] = geographies
			g.connect()
			g.director.drop()
			r := g.generate("any", "llama", "first")
			if waited := r.took - tokens*tokenGap; r.text != wholeText("llama", "first") || (waited-wait).Abs() > tokenGap {
				g.Errorf("geographies %q: got %q after waiting %v, want a wait of %v", geographies, r.body, waited, wait)
			}
		})
	}
}

func TestGRPCStreamSurvivesTheLossOfItsRegion(t *testing.T) {
	forEachLoss(t, func(g *rig, lose func(*listener), _ time.Duration) {
		a := g.region("a")
		g.region("b")
		g.connect()
		conn, err := grpc.NewClient("passthrough:///"+strings.TrimPrefix(g.url, "http://"), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return g.network.dial(ctx, "tcp", addr) }))
		g.must(err)
		defer conn.Close()
		stream, err := pb.NewGRPCInferenceServiceClient(conn).ModelStreamInfer(metadata.AppendToOutgoingContext(g.Context(), "x-api-key", g.keys["any"]))
		g.must(err)
		for _, id := range []string{"one", "two"} {
			g.must(stream.Send(&pb.ModelInferRequest{
				ModelName: "llama", Id: id,
				Inputs: []*pb.ModelInferRequest_InferInputTensor{
					{Name: "text_input", Datatype: "BYTES", Shape: []int64{1}, Contents: &pb.InferTensorContents{BytesContents: [][]byte{[]byte(id)}}},
					{Name: "stream", Datatype: "BOOL", Shape: []int64{1}, Contents: &pb.InferTensorContents{BoolContents: []bool{true}}},
				},
				Parameters: map[string]*pb.InferParameter{"max_tokens": {ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: tokens}}},
			}))
		}
		g.must(stream.CloseSend())
		time.AfterFunc(time.Second, func() { lose(a.listener) })
		texts := map[string]string{}
		for {
			m, err := stream.Recv()
			if errors.Is(err, io.EOF) {
				break
			}
			if g.must(err); m.GetErrorMessage() != "" {
				g.Fatal(m.GetErrorMessage())
			}
			texts[m.GetInferResponse().GetId()] += string(m.GetInferResponse().GetRawOutputContents()[0][4:])
		}
		for _, id := range []string{"one", "two"} {
			if texts[id] != wholeText("llama", id) {
				g.Errorf("request %s got %q, want %q", id, texts[id], wholeText("llama", id))
			}
		}
	})
}

func TestSlowModelIsNotALostRegion(t *testing.T) {
	withRig(t, func(g *rig) {
		g.region("a", func(p *tritontest.Options, _ *agent.Options) { p.Models[0].InterToken = 7 * time.Second })
		b := g.region("b")
		g.connect()
		if r := g.generate("any", "llama", "patience"); r.text != wholeText("llama", "patience") || b.got("patience") {
			g.Errorf("got %q; sent to the second region: %t", r.body, b.got("patience"))
		}
	})
}

func otherWeights(p *tritontest.Options, _ *agent.Options) { p.Models[0].Checkpoint = "other" }

func TestStreamEndsWithTheTypedErrorWithoutTheSameWeights(t *testing.T) {
	forEachLoss(t, func(g *rig, lose func(*listener), pause time.Duration) {
		a := g.region("a")
		b := g.region("b", otherWeights)
		g.connect()
		time.AfterFunc(time.Second, func() { lose(a.listener) })
		r := g.generate("any", "llama", "hello")
		if !strings.Contains(r.body, `no other could continue it","code":"stream_interrupted"`) || !strings.HasPrefix(wholeText("llama", "hello"), r.text) || r.pause > pause {
			g.Errorf("after a pause of %v, got %q", r.pause, r.body)
		}
		if n := len(b.pod.Requests()); n > 0 && b.pod.Requests()[n-1].Stream {
			g.Error("the other weights ran the continuation")
		}
	})
}

func TestContinuationSkipsRegionsThatDoNotConfirmTheWeights(t *testing.T) {
	withRig(t, func(g *rig) {
		a := g.region("a")
		g.region("b", otherWeights)
		g.list("unconfirmed", g.serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, `data: {"text_output":"wrong","num_output_tokens":1,"finish_reason":"stop"}`+"\n\n")
		})))
		g.region("c")
		g.connect()
		time.AfterFunc(time.Second, a.kill)
		if r := g.generate("any", "llama", "hello"); r.text != wholeText("llama", "hello") {
			g.Errorf("got %q", r.body)
		}
	})
}

func TestContinuationKeepsItsSideOfASplit(t *testing.T) {
	split := func(p *tritontest.Options, o *agent.Options) {
		second := p.Models[0]
		second.Name = "next"
		p.Models = append(p.Models, second)
		o.Models = append(o.Models, agent.Model{Name: "next", Route: o.Models[0].Route})
		o.Routes = []names.Route{{Name: "chat", Targets: []names.Target{{Model: "llama", Weight: 1}, {Model: "next", Weight: 1}}}}
	}
	withRig(t, func(g *rig) {
		a := g.region("a", split)
		g.region("b", split)
		g.connect()
		time.AfterFunc(time.Second, a.kill)
		together(20, func(int) {
			if r := g.generate("any", "chat", "hello"); r.text != wholeText(r.header.Get("Rhumb-Model"), "hello") {
				g.Errorf("from %s, got %q", r.header.Get("Rhumb-Model"), r.body)
			}
		})
	})
}

func TestPromptGoesOnlyToTheKeysRegions(t *testing.T) {
	withRig(t, func(g *rig) {
		a, b := g.region("a"), g.region("b")
		g.connect()
		if r := g.generate("bound", "llama", "private"); r.text != wholeText("llama", "private") {
			g.Errorf("got %q", r.body)
		}
		time.AfterFunc(time.Second, b.kill)
		if r := g.generate("bound", "llama", "private"); !strings.Contains(r.body, "stream_interrupted") {
			g.Errorf("with its region lost, got %q", r.body)
		}
		if r := g.generate("bound", "llama", "private"); r.status != http.StatusServiceUnavailable || !strings.Contains(r.body, "b: dial") {
			g.Errorf("with its region gone, got %d %q", r.status, r.body)
		}
		if a.got("private") {
			g.Error("the prompt reached a region that the key may not use")
		}
	})
}

func TestKeysAreCheckedByTheRegion(t *testing.T) {
	withRig(t, func(g *rig) {
		g.region("a")
		g.region("b")
		g.connect()
		if r := g.generate("none", "llama", "hello"); r.status != http.StatusUnauthorized {
			g.Errorf("without a key, got %d %q", r.status, r.body)
		}
		// The key may send one request. The lookup of its terms must not be that one.
		if r := g.generate("slow", "llama", "hello"); r.text != wholeText("llama", "hello") {
			g.Errorf("the key's first request got %d %q", r.status, r.body)
		}
		if r := g.generate("slow", "llama", "hello"); r.status != http.StatusTooManyRequests {
			g.Errorf("the key's second request got %d %q", r.status, r.body)
		}
		if g.director.got(g.keys["slow"]) {
			g.Error("the director got a key")
		}
	})
}

// scripted returns a region that counts the requests that serve gets.
func (g *rig) scripted(id string, serve http.HandlerFunc) (*listener, *atomic.Int32) {
	count := new(atomic.Int32)
	l := g.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case termsPath:
			fmt.Fprint(w, "{}")
		case livePath:
		default:
			count.Add(1)
			serve(w, r)
		}
	}))
	g.list(id, l)
	return l, count
}

func respondAfter(wait time.Duration, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		<-time.After(wait)
		fmt.Fprint(w, body)
	}
}

func TestStatefulRequestsAreNotRepeated(t *testing.T) {
	for path, body := range map[string]string{
		"/v1/responses":             `{"model":"llama","previous_response_id":"resp_1"}`,
		"/v1/responses?background":  `{"model":"llama","background":true}`,
		"/v2/models/llama/generate": `{"parameters":{"sequence_id":7,"sequence_start":true}}`,
		"/v2/models/llama/infer":    `{}`,
		"/custom":                   `{}`,
	} {
		withRig(t, func(g *rig) {
			a, _ := g.scripted("a", respondAfter(2*time.Second, "{}"))
			_, repeated := g.scripted("b", respondAfter(0, "{}"))
			g.connect()
			time.AfterFunc(time.Second, a.kill)
			if r := g.post("any", path, body); r.status != http.StatusBadGateway || !strings.Contains(r.body, "may have run") || repeated.Load() > 0 {
				g.Errorf("%s: got %d %q and %d repeats", path, r.status, r.body, repeated.Load())
			}
			if r := g.post("any", path, body); r.status != http.StatusOK {
				g.Errorf("%s: a new request got %d %q", path, r.status, r.body)
			}
		})
	}
}

func TestConversationStaysInItsRegion(t *testing.T) {
	withRig(t, func(g *rig) {
		a, _ := g.scripted("a", respondAfter(0, `{"id":"resp_a"}`))
		g.scripted("b", respondAfter(0, `{"id":"resp_b"}`))
		g.connect()
		a.kill()
		first := g.post("any", "/v1/responses", `{"model":"llama"}`)
		a.dead.Store(false)
		<-time.After(2 * time.Second)
		next := g.post("any", "/v1/responses", `{"model":"llama","previous_response_id":"resp_b"}`)
		other := g.post("any", "/v1/responses", `{"model":"llama"}`)
		if got := first.body + next.body + other.body; got != `{"id":"resp_b"}{"id":"resp_b"}{"id":"resp_a"}` {
			g.Errorf("got %s", got)
		}
	})
}

func TestDrainedRegionIsTheLastResort(t *testing.T) {
	forEachLoss(t, func(g *rig, lose func(*listener), _ time.Duration) {
		a, _ := g.scripted("a", respondAfter(0, "a"))
		outside, _ := g.scripted("outside", respondAfter(0, "outside"))
		g.scripted("drained", respondAfter(0, "drained"))
		g.endpoints[0]["geographies"] = []string{"eu"}
		g.endpoints[1]["state"] = "draining"
		g.endpoints[2]["state"] = "draining"
		g.endpoints[2]["geographies"] = []string{"eu"}
		g.connect()
		const path, body = "/v1/completions?rhumb_geography=eu", `{"model":"llama","prompt":"private"}`
		if r := g.post("any", path, body); r.body != "a" {
			g.Errorf("with a region in service, got %d %q", r.status, r.body)
		}
		lose(a)
		if r := g.post("any", path, body); r.body != "drained" {
			g.Errorf("with only drained regions left, got %d %q", r.status, r.body)
		}
		if outside.got("private") {
			g.Error("the prompt left its geography")
		}
	})
}

func TestRetriesOffALiveRegionHaveABudget(t *testing.T) {
	for name, fail := range map[string]http.HandlerFunc{
		"reset":       func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
		"bad gateway": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) },
	} {
		withRig(t, func(g *rig) {
			_, first := g.scripted("a", fail)
			_, second := g.scripted("b", fail)
			g.connect()
			for range 100 {
				g.post("any", "/v1/completions", `{"model":"llama"}`)
			}
			if sent := first.Load() + second.Load(); sent <= 100 || sent > 110 {
				g.Errorf("%s: 100 requests were sent %d times, want a few retries", name, sent)
			}
		})
	}
}

func TestLoadBalancerWithoutGatewayIsALostRegion(t *testing.T) {
	withRig(t, func(g *rig) {
		g.list("a", g.serve(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadGateway) })))
		g.region("b")
		g.connect()
		together(20, func(int) {
			if r := g.generate("any", "llama", "hello"); r.text != wholeText("llama", "hello") {
				g.Errorf("got %d %q", r.status, r.body)
			}
		})
	})
}

func TestStreamResumesInItsOwnRegionAfterAReset(t *testing.T) {
	withRig(t, func(g *rig) {
		a := g.region("a")
		g.connect()
		time.AfterFunc(time.Second, a.reset)
		if r := g.generate("any", "llama", "hello"); r.text != wholeText("llama", "hello") {
			g.Errorf("got %q", r.body)
		}
	})
}

func TestRouteWithoutTLSIsRefusedForAnHTTPSRedirector(t *testing.T) {
	director := httptest.NewTLSServer(respondAfter(0, `{"endpoints":[{"region":"a","url":"http://127.0.0.1:1"}]}`))
	defer director.Close()
	u, _ := url.Parse(director.URL)
	for want, options := range map[string]Options{
		"certificate": {URL: u, RegionTimeout: time.Minute},
		"without TLS": {URL: u, RegionTimeout: time.Minute, TLS: director.Client().Transport.(*http.Transport).TLSClientConfig},
	} {
		p := New(options)
		if ranked, err := p.Start(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, %v; want an error about %q", ranked, err, want)
		}
		p.Close()
	}
}

func TestParseURL(t *testing.T) {
	for text, want := range map[string]string{
		"https://route.example.com": "https://route.example.com", "http://[::1]:8080/v1/": "http://[::1]:8080",
		"route.example.com": "", "https://user:secret@route.example.com": "", "https://route.example.com/v2": "", "https://?secret": "",
	} {
		u, err := ParseURL(text)
		if want == "" && (err == nil || strings.Contains(err.Error(), "secret")) || want != "" && (err != nil || u.String() != want) {
			t.Errorf("ParseURL(%q) = %v, %v; want %q", text, u, err, want)
		}
	}
}
