package connect

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

const privatePrompt = `{"model":"llama","prompt":"private"}`

// twoGeographies starts a proxy whose nearest region is in the US. The handlers serve the regions' terms.
func (g *rig) twoGeographies(us, eu http.HandlerFunc) (inUS, inEU *listener) {
	start := func(id string, terms http.HandlerFunc) *listener {
		mux := http.NewServeMux()
		mux.Handle(termsPath, terms)
		mux.HandleFunc("/", func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) })
		l := g.serve(mux)
		g.list(id, l)
		g.endpoints[len(g.endpoints)-1]["geographies"] = []string{id}
		return l
	}
	inUS, inEU = start("us", us), start("eu", eu)
	g.connect()
	return inUS, inEU
}

func respondWith(status int, body string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, body, status) }
}

func TestNoPromptTravelsBeforeItsTermsAreKnown(t *testing.T) {
	bound, unknown := respondWith(200, `{"geography":"eu"}`), respondWith(401, `{"error":"wrong key"}`)
	hangs := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	for name, c := range map[string]struct {
		us, eu http.HandlerFunc
		want   int
	}{
		"only its own region has the key": {unknown, bound, 200},
		"the nearest region has no terms": {respondWith(404, ""), bound, 200},
		"the nearest region is wrong":     {respondWith(200, "<html>"), bound, 200},
		"the nearest region hangs":        {hangs, bound, 200},
		"no region has the key":           {unknown, unknown, 401},
		"its own region does not tell":    {respondWith(404, ""), hangs, 503},
		"no region tells":                 {hangs, respondWith(503, ""), 503},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(g *rig) {
				us, eu := g.twoGeographies(c.us, c.eu)
				for range 2 {
					if r := g.post("any", "/v1/completions", privatePrompt); r.status != c.want {
						g.Errorf("got %d %s, want %d", r.status, r.body, c.want)
					}
				}
				if us.got("private") || eu.got("private") != (c.want == 200) {
					g.Errorf("the prompt went to the US: %v, and to Europe: %v", us.got("private"), eu.got("private"))
				}
			})
		})
	}
}

func TestChangedRestrictionIsFollowedAfterAPause(t *testing.T) {
	withRig(t, func(g *rig) {
		var geography atomic.Value
		geography.Store("")
		terms := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"geography":%q}`, geography.Load()) }
		us, eu := g.twoGeographies(terms, terms)
		send := g.openStream()
		send("first")
		<-time.After(termsLifetime)
		if send("second"); !us.got("second") {
			g.Fatal("a stream with unchanged terms was ended")
		}
		geography.Store("eu")
		<-time.After(termsLifetime)
		g.post("any", "/v1/completions", privatePrompt)
		if send("private"); us.got("private") || !eu.got("private") {
			g.Errorf("a prompt went to the US: %v, and to Europe: %v", us.got("private"), eu.got("private"))
		}
	})
}

func TestWidenedRestrictionKeepsAStream(t *testing.T) {
	withRig(t, func(g *rig) {
		var geography atomic.Value
		geography.Store("eu")
		terms := func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"geography":%q}`, geography.Load()) }
		_, eu := g.twoGeographies(terms, terms)
		send := g.openStream()
		send("first")
		geography.Store("eu,us")
		<-time.After(termsLifetime)
		if send("second"); !eu.got("second") {
			g.Error("the stream was ended")
		}
	})
}

func TestRequestWithoutAKeyWaitsForTermsOnlyOnce(t *testing.T) {
	withRig(t, func(g *rig) {
		hangs := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
		g.twoGeographies(hangs, hangs)
		g.header = http.Header{"Authorization": nil}
		g.post("", "/v1/completions", privatePrompt)
		<-time.After(termsLifetime)
		if r := g.post("", "/v1/completions", privatePrompt); r.status != 200 || r.took > time.Second {
			g.Errorf("got %d after %v", r.status, r.took)
		}
	})
}

// openStream opens a gRPC stream, and returns a function that sends a request with the given ID.
func (g *rig) openStream() func(id string) {
	transport := &http.Transport{DialContext: g.network.dial, Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	body, messages := io.Pipe()
	r, err := http.NewRequestWithContext(g.Context(), http.MethodPost, g.url+"/inference.GRPCInferenceService/ModelStreamInfer", body)
	g.must(err)
	r.Header = http.Header{"Content-Type": {"application/grpc"}, "Authorization": {"Bearer " + g.keys["any"]}}
	go func() {
		if res, err := transport.RoundTrip(r); err == nil {
			_, _ = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
		}
	}()
	g.Cleanup(func() { _ = messages.Close() })
	return func(id string) {
		m := rpc.Message(nil).String(1, "llama").String(3, id)
		_, _ = messages.Write(append([]byte{0, 0, 0, 0, byte(len(m))}, m...))
		<-time.After(time.Second)
	}
}
