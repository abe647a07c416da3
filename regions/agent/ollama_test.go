package agent

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

const (
	tokenLine = `{"message":{"content":"word"},"done":false}` + "\n"
	finalLine = `{"message":{"content":""},"done":true,"prompt_eval_count":30,"eval_count":7}` + "\n"
	// This tool call has what the final line and an error have.
	trickyLine = `{"message":{"tool_calls":[{"function":{"arguments":{"done":true,"error":"x","eval_count":9}}}]},"done":false}` + "\n"
)

// fakeOllama imitates Ollama 0.24. A request's prompt says how its response goes.
type fakeOllama struct {
	version string
	models  []string // the first is loaded
	broken  bool     // it fails every request
}

func (o fakeOllama) list(format string, models []string) string {
	var entries []string
	for _, name := range models {
		entries = append(entries, fmt.Sprintf(format, name))
	}
	return strings.Join(entries, ",")
}

func (o fakeOllama) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Model, Name, Prompt string
		Stream              *bool
	}
	_ = json.NewDecoder(r.Body).Decode(&q)
	const entry = `{"name":%[1]q,"model":%[1]q,"size":5}`
	switch path := r.URL.Path; {
	case path == "/v1/models":
		_, _ = fmt.Fprintf(w, `{"data":[%s]}`, o.list(`{"id":%q,"owned_by":"library"}`, o.models))
	case path == "/api/version":
		_, _ = fmt.Fprintf(w, `{"version":%q}`, o.version)
	case path == "/api/tags":
		_, _ = fmt.Fprintf(w, `{"models":[%s]}`, o.list(entry, o.models))
	case path == "/api/ps":
		_, _ = fmt.Fprintf(w, `{"models":[%s]}`, o.list(entry, o.models[:1]))
	case r.Method == http.MethodGet:
		http.NotFound(w, r)
	case o.broken:
		http.Error(w, `{"error":"llama runner process has terminated"}`, http.StatusInternalServerError)
	case path == "/api/show":
		_, _ = fmt.Fprintf(w, `{"shown":%q}`, q.Model)
	case path == "/api/embed":
		_, _ = io.WriteString(w, `{"embeddings":[[0.5]],"prompt_eval_count":30}`)
	case path == "/v1/completions":
		_, _ = io.WriteString(w, `{"choices":[{"text":"a"}]}`)
	case path == "/v1/chat/completions": // it always reaches the repeat limit
		w.Header().Set("Content-Type", "text/event-stream")
		_, _ = io.WriteString(w, `data: {"choices":[{"index":0,"delta":{"content":"."},"finish_reason":null}]}`+"\n\n")
	case q.Prompt == "":
		_, _ = fmt.Fprintf(w, `{"model":%q,"response":"","done":true,"done_reason":"load"}`, q.Model)
	case q.Stream != nil && !*q.Stream:
		_, _ = io.WriteString(w, finalLine)
	default:
		w.Header().Set("Content-Type", "application/x-ndjson")
		for step := range strings.FieldsSeq(q.Prompt) {
			switch step {
			case "pause":
				sleepUnlessDone(r.Context(), 16*time.Second)
			case "die":
				panic(http.ErrAbortHandler)
			default:
				_, _ = io.WriteString(w, scriptedLines[step])
				w.(http.Flusher).Flush()
			}
		}
	}
}

var scriptedLines = map[string]string{
	"token": tokenLine, "tricky": trickyLine, "final": finalLine, "half": tokenLine[:20], "rest": tokenLine[20:],
	"error": `{"error":"out of memory"}` + "\n",
	"huge":  `{"done":true,"context":[` + strings.Repeat("1234567,", 140_000) + `1],"prompt_eval_count":30,"eval_count":7}` + "\n",
}

// startOn starts an agent in front of the given servers, and waits until they take requests.
func (m *members) startOn(o Options, handlers ...http.Handler) *site {
	var servers []*httptest.Server
	for _, h := range handlers {
		l, err := m.memory.listen(m.t.Context(), "tcp", "")
		if err != nil {
			m.t.Fatal(err)
		}
		server := &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}
		m.t.Cleanup(server.Close)
		servers = append(servers, server)
	}
	if o.Standalone {
		o.Admin.Listen, o.ListenStream, o.Dial = "", m.memory.listen, m.memory.dial
	}
	s := startOnServers(m.t, &o, servers...)
	rhumbtest.Eventually(m.t, testTimeout, func() bool {
		ready := map[core.PodID]bool{}
		for _, p := range s.pool.Pods() {
			if !p.State.Takes() {
				return false
			}
			ready[p.ID] = true
		}
		return len(ready) == len(handlers)
	}, "all pods take requests")
	return s
}

func keyedOptions(t *testing.T, keys ...keyring.Key) Options {
	o, pepper := standaloneOptions(), make([]byte, keyring.HashSize)
	for i := range keys {
		keys[i].Hash = keyring.Hash(pepper, "secret")
	}
	var err error
	if o.Keys, err = keyring.New(pepper, keys); err != nil {
		t.Fatal(err)
	}
	return o
}

// ask returns the status and body of the response to a request such as "GET /api/tags". key may be empty.
func (s *site) ask(key, request, body string) string {
	s.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	res, text, err := s.do(method, s.url(path), body, "X-Api-Key", tokenOf(key))
	if err != nil {
		s.t.Fatalf("%s: %v", request, err)
	}
	return fmt.Sprint(res.StatusCode, " ", text)
}

// otherEngine serves the models m:latest and other, and responds to a POST with the "reply" and "type" that it names.
func otherEngine(w http.ResponseWriter, r *http.Request) {
	var q struct{ Reply, Type string }
	switch _ = json.NewDecoder(r.Body).Decode(&q); {
	case r.URL.Path == "/v1/models":
		_, _ = io.WriteString(w, `{"data":[{"id":"m:latest"},{"id":"other"}]}`)
	case q.Reply == "":
		http.NotFound(w, r)
	default:
		w.Header().Set("Content-Type", q.Type)
		_, _ = io.WriteString(w, q.Reply)
	}
}

func TestOllamaStreams(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		t, models := m.t, []string{"m:latest"}
		m.count = 0
		o, _ := m.options("eu-west")
		eu := m.startOn(o, fakeOllama{models: models})
		o, _ = m.options("us-east")
		us := m.startOn(o, http.HandlerFunc(otherEngine))
		row := spillRowFrom("us-east", "m:latest", eu.target(8))
		row.Table = 1
		m.sends(us, row)

		failure := func(text string) string { return `{"error":"` + text + `"}` + "\n" }
		for _, c := range []struct {
			script, want  string
			input, output int64
		}{
			{"token tricky token final", tokenLine + trickyLine + tokenLine + finalLine, 30, 7},
			{"token pause half pause rest final", tokenLine + "<pings>" + tokenLine + finalLine, 30, 7},
			{"token huge", tokenLine + scriptedLines["huge"], 30, 7},
			{"token token error", tokenLine + tokenLine + scriptedLines["error"], 5, 2},
			{"token token", tokenLine + tokenLine + failure("the pod ended its response before the final event"), 4, 2},
			{"token token half die", tokenLine + tokenLine + failure("the pod was lost in the middle of its response"), 6, 2},
		} {
			for name, s := range map[string]*site{"local": eu, "spilled": us} {
				before := billed(eu, us)
				got := s.ask("", "POST /api/chat", `{"model":"m:latest","prompt":"`+c.script+`"}`)
				if head, rest, hasPings := strings.Cut(got, "\n "); hasPings {
					got = head + "\n<pings>" + strings.TrimLeft(rest, " ")
				}
				if got != "200 "+c.want {
					t.Errorf("%s, %s: got %.300q", c.script, name, got)
				}
				want := usage.Row{Requests: before.Requests + 1, Input: before.Input + c.input, Output: before.Output + c.output}
				if got := billed(eu, us); got != want {
					t.Errorf("%s, %s: the totals are %+v, want %+v", c.script, name, got, want)
				}
			}
		}
	})
}

func TestOllamaAPIInAMixedFleet(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		t := m.t
		o := keyedOptions(t, keyring.Key{ID: "all"}, keyring.Key{ID: "one", Models: []core.ModelName{"m"}},
			keyring.Key{ID: "capped", Limits: quota.Limits{TokensPerDay: 30}})
		o.Routes = []names.Route{{Name: "fast", Targets: []names.Target{{Model: "b:1b", Weight: 1}}}}
		s := m.startOn(o, http.HandlerFunc(otherEngine),
			fakeOllama{version: "0.24.0", models: []string{"b:1b", "m:latest"}},
			fakeOllama{version: "0.9.6", models: []string{"m:latest"}, broken: true})
		list := func(names ...string) string {
			return `200 {"models":[` + fakeOllama{}.list(`{"model":%[1]q,"name":%[1]q,"size":5}`, names) + `]}`
		}
		for _, c := range []struct{ key, request, body, want string }{
			{"all", "HEAD /", "", "200 "},
			{"all", "GET /api/version", "", `200 {"version":"0.9.6"}`},
			{"all", "GET /api/tags", "", list("b:1b", "fast", "m:latest")},
			{"all", "GET /api/ps", "", list("b:1b", "fast", "m:latest")},
			{"one", "GET /api/tags", "", list("m")},
			{"none", "GET /api/tags", "", `401 {"error":"the API key`},
			{"all", "POST /api/show", `{"model":"","name":"fast"}`, `200 {"shown":"b:1b"}`},
			{"one", "POST /api/show", `{"Name":"b:1b"}`, `403 {"error":"this API key`},
			{"one", "POST /api/generate", `{"model":"m"}`, `200 {"model":"m",`},
			{"all", "POST /api/generate", `{"model":"fast"}`, `200 {"model":"b:1b",`},
			{"all", "POST /api/chat", `{"model":"other"}`, `501 {"error":"no pod of model 'other' runs ollama`},
			{"all", "POST /api/chat", `{"model":"absent"}`, `404 {"error":"Request for unknown model`},
			{"all", "POST /api/pull", `{"model":"m"}`, `404 {"error":"the gateway serves only`},
			{"all", "POST /api/create", `{"model":"m"}`, "404 "},
			{"all", "DELETE /api/delete", `{"model":"m"}`, "404 "},
			{"capped", "POST /api/embed", `{"model":"m","input":"a"}`, "200 "},
			{"capped", "POST /api/chat", `{"model":"m","prompt":"final"}`, `429 {"error":"`},
		} {
			if got := s.ask(c.key, c.request, c.body); !strings.HasPrefix(got, c.want) {
				t.Errorf("key %s, %s %s: got %s, want %s", c.key, c.request, c.body, got, c.want)
			}
			synctest.Wait()
		}
		for _, stream := range []string{"true", "false", "null", "true"} { // neither the broken pod nor the other engine fails one
			if got := s.ask("one", "POST /api/chat", `{"model":"m","prompt":"final","stream":`+stream+`}`); got != "200 "+finalLine {
				t.Errorf("with stream %s: got %s", stream, got)
			}
		}
		if got := billed(s); got.Input != 5*30 || got.Output != 4*7 {
			t.Errorf("the totals are %+v, want those of an embedding and four chats", got)
		}
	})
}

func TestEveryPathThatGeneratesIsCounted(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		t, o := m.t, standaloneOptions()
		o.ExtraPaths = []string{"/generate", "/api/chat", "/api/tags"}
		s := m.startOn(o, http.HandlerFunc(otherEngine))
		const words, jsonType = "five words of twenty", "application/json"
		for _, c := range []struct {
			path, kind, reply string
			input, output     int64
		}{
			{"/generate", jsonType, `[{"generated_text":"` + words + `","model":"` + words + `"}]`, 3, 5},
			{"/generate", "application/x-ndjson", strings.Repeat(`{"piece":"`+words+`"}`+"\n", 2), 3, 10},
			{"/generate", "text/event-stream", strings.Repeat(`data: {"piece":"`+words+`"}`+"\n\n", 2), 3, 10},
			{"/generate", jsonType, `{"content":"` + words + `","timings":{"prompt_n":8,"predicted_n":2}}`, 8, 2},
			{"/generate", jsonType, `{"data":"` + words + `","usage":{"prompt_tokens":8}}`, 8, 0},
			{"/generate", jsonType, `[[0.5,0.25]]`, 3, 0},
			{"/v1/audio/transcriptions", "text/plain", words, 3, 5},
			{"/v1/audio/speech", "audio/mpeg", words, 3, 0},
			{"/api/chat", "application/x-ndjson", tokenLine + finalLine, 30, 7}, // a listed path goes to any engine
		} {
			before := billed(s)
			body, _ := json.Marshal(map[string]string{"model": "other", "prompt": "ten letter", "type": c.kind, "reply": c.reply})
			if got := s.ask("", "POST "+c.path, string(body)); got != "200 "+c.reply {
				t.Errorf("%s: got %s, want %s", c.path, got, c.reply)
			}
			if got := billed(s); got.Input-before.Input != c.input || got.Output-before.Output != c.output {
				t.Errorf("%s with %s: the totals went from %+v to %+v", c.path, c.reply, before, got)
			}
		}
		if got := s.ask("", "GET /", ""); !strings.HasPrefix(got, "200") {
			t.Errorf("a balancer's check got %s", got)
		}
		for _, request := range []string{"GET /api/tags", "GET /api/version"} {
			if got := s.ask("", request, ""); !strings.HasPrefix(got, "404") {
				t.Errorf("%s without Ollama: got %s", request, got)
			}
		}
	})
}

func TestWhoseUnfinishedStreamsMakeAModelFail(t *testing.T) {
	for _, path := range []string{"/v1/chat/completions", "/api/chat"} {
		for keys, want := range map[string]bool{"a": false, "a b": true} {
			inVirtualTime(t, func(m *members) {
				pod := fakeOllama{models: []string{"m:latest"}}
				s := m.startOn(keyedOptions(m.t, keyring.Key{ID: "a"}, keyring.Key{ID: "b"}), pod, pod)
				failing := false
				for range 12 {
					for key := range strings.FieldsSeq(keys) {
						s.ask(key, "POST "+path, `{"model":"m","prompt":"token","stream":true}`)
					}
					sleepUnlessDone(m.t.Context(), 100*time.Millisecond)
					status := s.pool.Models(time.Now(), nil)[0]
					failing = failing || status.Failing > 0 || status.Pods.Ejected > 0
				}
				if failing != want {
					m.t.Errorf("%s with the keys %s: failing is %v", path, keys, failing)
				}
			})
		}
	}
}
