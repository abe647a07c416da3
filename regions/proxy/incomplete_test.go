package proxy_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// streamFormats has, for each kind of stream, some output, an engine's error, and what the engine sends after that.
var streamFormats = []struct{ path, output, failure, rest string }{
	{"/v1/chat/completions", `data: {"choices":[{"delta":{"content":"a"}}]}` + "\n\n", openAIFailure, doneEvent},
	{"/v1/completions", `data: {"choices":[{"text":"a"}]}` + "\n\n", openAIFailure, doneEvent},
	{"/v1/responses", `data: {"type":"response.output_text.delta","delta":"a"}` + "\n\n", namedFailure, ""},
	{"/v1/messages", `data: {"type":"content_block_delta","delta":{"type":"text_delta","text":"a"}}` + "\n\n", namedFailure, ""},
	{"/v1/audio/speech", `data: {"type":"speech.audio.delta"}` + "\n\n", openAIFailure, doneEvent},
	{"/infill", "data: text\n\n", openAIFailure, doneEvent},
	{"/api/chat", `{"message":{"content":"a"},"done":false}` + "\n", `{"error":"too long"}` + "\n", ""},
	{"/v2/models/llama/generate_stream", `data: {"text_output":"a"}` + "\n\n", `data: {"error":"too long"}` + "\n\n", ""},
}

const (
	openAIFailure = `data: {"error":{"message":"too long","code":400}}` + "\n\n"
	namedFailure  = "event: error\n" + `data: {"type":"error","error":{"type":"invalid_request_error","message":"too long"}}` + "\n\n"
)

// serveStreams returns the URL of a server on which the rig's proxy takes every request for a stream.
func (g *rig) serveStreams() string {
	server := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		req := core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true, From: core.RegionID(r.Header.Get(proxy.SpillHeader))}}
		if strings.HasPrefix(r.URL.Path, "/v2/") {
			req.Frontend = core.HTTP
		}
		g.proxy.Forward(w, r, &req)
	})}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	l := listen(g.tb)
	g.tb.Cleanup(gatewaytest.Serve(g.tb, server, l))
	return "http://" + l.Addr().String()
}

// readStreamOver sends a request for a stream with the given version of HTTP, and reads the response until it ends or breaks.
func readStreamOver(t *testing.T, version, url string) (string, error) {
	t.Helper()
	const body = `{"stream":true}`
	req := newRequest(t, http.MethodPost, url, strings.NewReader(body))
	var response io.Reader
	if version == "1.0" {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", req.URL.Host)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "POST %s HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", req.URL.Path, len(body), body)
		response = conn
	} else {
		transport := &http.Transport{Protocols: new(http.Protocols)}
		transport.Protocols.SetHTTP1(version == "1.1")
		transport.Protocols.SetUnencryptedHTTP2(version == "2")
		defer transport.CloseIdleConnections()
		res, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		response = res.Body
	}
	text, err := io.ReadAll(response)
	return string(text), err
}

func TestIncompleteResponseFailsForEveryClient(t *testing.T) {
	for _, format := range streamFormats {
		for ending, c := range map[string]struct {
			sent string
			dies bool
		}{
			"the pod dies":               {format.output, true},
			"the engine fails":           {format.output + format.failure + format.rest, false},
			"the engine fails, and dies": {format.output + format.failure, true},
		} {
			for _, via := range []string{"1.0", "1.1", "2", "1.1 and a peer", "2 and a peer"} {
				t.Run(format.path+"/"+ending+"/"+via, func(t *testing.T) {
					var requests atomic.Int32
					there := newRig(t, nil, startPod(t, func(w http.ResponseWriter, r *http.Request) {
						requests.Add(1)
						_, _ = io.Copy(io.Discard, r.Body)
						w.Header().Set("Content-Type", "text/event-stream")
						if format.path == "/api/chat" {
							w.Header().Set("Content-Type", "application/x-ndjson")
						}
						_, _ = io.WriteString(w, c.sent)
						if _ = http.NewResponseController(w).Flush(); c.dies {
							panic(http.ErrAbortHandler)
						}
					}))
					here, url := there, there.serveStreams()
					version, _, spills := strings.Cut(via, " ")
					peers := &fakeSpiller{urls: []string{url}}
					if spills {
						here = newRig(t, withSpiller(peers))
						url = here.serveStreams()
					}
					text, err := readStreamOver(t, version, url+format.path)
					if err == nil || !strings.Contains(text, format.output) || strings.Count(text, `"error":`) != 1 || strings.Contains(text, "[DONE]") {
						t.Errorf("got %q and %v, want the output, one error event and a broken response", text, err)
					}
					if here.waitForRelease(); requests.Load() != 1 {
						t.Errorf("the pod got %d requests", requests.Load())
					}
					if want := core.EndFailed; spills { // and not EndPodLost, which counts against the link
						if strings.HasPrefix(format.path, "/v2/") {
							want = core.EndPodError
						}
						here.ended(want, 1)
						peers.check(t, want)
					}
				})
			}
		}
	}
}

func TestStreamOfUnknownFormatMayContinueAfterAnError(t *testing.T) {
	sent := "data: one\n\n" + openAIFailure + "data: two\n\n" + doneEvent
	g := newRig(t, nil, startPod(t, events(sent)))
	if text, err := readStreamOver(t, "1.1", g.serveStreams()+"/infill"); err != nil || text != sent {
		t.Errorf("got %q and %v", text, err)
	}
}
