package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// hostedReply is a provider's response. It is a stream if its body has an event.
type hostedReply struct {
	status int
	body   string
}

// withProvider runs a test in virtual time. The provider's calls are numbered from 1.
func withProvider(t *testing.T, respond func(call int64, body string) hostedReply, test func(*hostedSite)) {
	t.Helper()
	inVirtualTime(t, func(m *members) {
		s := &hostedSite{model: "hosted-only"}
		s.start(m, "http://"+m.serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			reply := respond(s.calls.Add(1), string(body))
			w.Header().Set("Content-Type", "application/json")
			if strings.Contains(reply.body, "data:") {
				w.Header().Set("Content-Type", "text/event-stream")
			}
			w.WriteHeader(reply.status)
			_, _ = io.WriteString(w, reply.body)
		})).String(), nil)
		test(s)
	})
}

// send returns the status and body of a response.
func (s *hostedSite) send(key, method, path, body string) string {
	req, _ := http.NewRequestWithContext(s.t.Context(), method, s.url(path), strings.NewReader(body))
	req.Header.Set("Authorization", "Bearer "+tokenOf(key))
	res, err := s.client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = res.Body.Close() }()
	text, _ := io.ReadAll(res.Body)
	return fmt.Sprintf("%d %s", res.StatusCode, text)
}

const promptTooLong = `{"error":{"message":"too long","type":"invalid_request_error","param":"prompt","code":"context_length_exceeded"}}`

func TestProviderErrors(t *testing.T) {
	const failedEvent = `data: {"error":{"message":"private","type":"server_error","param":null,"code":null}}` + "\n\n"
	for name, c := range map[string]struct {
		reply hostedReply // to the first two calls
		want  string
	}{
		"a long prompt":         {hostedReply{400, promptTooLong}, "^400 " + regexp.QuoteMeta(promptTooLong)},
		"the same as an event":  {hostedReply{200, "data: " + promptTooLong + "\n\n"}, "^400 " + regexp.QuoteMeta(promptTooLong)},
		"an expired key":        {hostedReply{400, `[{"error":{"code":400,"message":"API key expired, private"}}]`}, "^503 .*no_provider"},
		"a rate limit queues":   {hostedReply{429, `{"error":{"message":"private"}}`}, "^200 acme.*DONE"},
		"an error in a 200":     {hostedReply{200, `{"error":{"code":502,"message":"private"}}`}, "^200 acme.*DONE"},
		"a first error event":   {hostedReply{200, ": wait\n\n" + failedEvent}, "^200 acme.*DONE"},
		"an error after output": {hostedReply{200, hostedChunk + failedEvent}, `^200 acme.*"hosted".*"error"`},
	} {
		t.Run(name, func(t *testing.T) {
			withProvider(t, func(call int64, _ string) hostedReply {
				if call <= 2 {
					return c.reply
				}
				return hostedReply{200, hostedChunk + hostedEnd}
			}, func(s *hostedSite) {
				began := time.Now()
				got, body := s.ask("paid", "20s")
				if !regexp.MustCompile("(?s)"+c.want).MatchString(got+body) || strings.Contains(body, "private") || time.Since(began) > 3*time.Second {
					s.t.Errorf("got %s %s after %v", got, body, time.Since(began))
				}
				synctest.Wait()
				if hosted := s.Backends().Providers(); hosted[0].LastError == "" || hosted[1].LastError != "" {
					s.t.Errorf("operators see %+v", hosted)
				}
			})
		})
	}
}

func TestProviderRejectionReachesAClientWithoutPods(t *testing.T) {
	withProvider(t, func(int64, string) hostedReply { return hostedReply{400, promptTooLong} }, func(s *hostedSite) {
		s.model = "chat"
		s.pods[0].Crash()
		<-time.After(5 * time.Second)
		if got, body := s.ask("paid", "2s"); got != "400 " || body != promptTooLong {
			s.t.Errorf("got %s %s", got, body)
		}
	})
}

func TestProviderModelIsListedAndItsThinkingCounts(t *testing.T) {
	const thought = `{"choices":[{"text":"a"}],"usage":{"completion_tokens":10,"prompt_tokens":10,"total_tokens":1020,"prompt_tokens_details":{"cached_tokens":0}}}`
	withProvider(t, func(int64, string) hostedReply { return hostedReply{200, thought} }, func(s *hostedSite) {
		for key, want := range map[string]int{"paid": 1, "free": 0} {
			if list := s.send(key, http.MethodGet, "/v1/models", ""); strings.Count(list, "hosted-only") != want || strings.Count(list, `"id":"llama"`) != 1 {
				s.t.Errorf("%s: %s", key, list)
			}
		}
		for _, want := range []string{"200 " + thought, "503"} {
			if got := s.send("paid", http.MethodPost, "/v1/completions", `{"model":"hosted-only","prompt":"a"}`); !strings.HasPrefix(got, want) {
				s.t.Errorf("got %s, want %s", got, want)
			}
			synctest.Wait()
		}
		rows, state := s.usageRows(), s.Backends().Providers()[0].State
		if len(rows) != 1 || rows[0].Output != 1010 || rows[0].Hosted != 1020 || state != backends.Capped {
			s.t.Errorf("the provider is %s after %+v", state, rows)
		}
	})
}

func TestCheckNamesARefusedFieldBeforeAnyClientMeetsIt(t *testing.T) {
	withProvider(t, func(_ int64, body string) hostedReply {
		if regexp.MustCompile("top_k|seed|private").MatchString(body) {
			return hostedReply{400, `{"error":{"message":"unknown argument"}}`}
		}
		return hostedReply{200, hostedChunk + hostedEnd}
	}, func(s *hostedSite) {
		s.send("free", http.MethodPost, "/v1/chat/completions", `{"model":"chat","messages":[{"role":"user","content":"private"}],"user":"private","top_k":1,"seed":1}`)
		list := s.Backends()
		if len(list.Backends) != 3 || s.calls.Load() != 0 {
			s.t.Fatalf("%+v after %d calls", list, s.calls.Load())
		}
		for _, b := range list.Backends {
			r := backends.Check(b, list.Fields, func(p backends.Probe) backends.Reply {
				body, _ := json.Marshal(p)
				req := httptest.NewRequestWithContext(s.t.Context(), http.MethodPost, backends.ProbePath, bytes.NewReader(body))
				reply, err := s.probeBackend(req)
				if err != nil {
					s.t.Fatal(err)
				}
				return reply.(backends.Reply)
			})
			want := ""
			if b.Provider != "" {
				want = "the field seed is refused (400: unknown argument); add it to the provider's drop list"
			}
			if strings.Join(r.Problems, "\n") != want || !r.Counted {
				s.t.Errorf("%+v", r)
			}
		}
	})
}

// The URL of a backend does not say which API it has.
func TestCheckUsesTheDetectedAPI(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.count = 1
		o, pods := m.options("eu-west", "llama")
		engine := http.NewServeMux()
		engine.Handle("/v1/models", &steerable{t: m.t})
		engine.Handle(backends.ChatPath, &steerable{t: m.t})
		setPods(m.t, &o, []core.Pod{{ID: "pod", HTTP: m.serve(engine), Models: []core.PodModel{{Name: "llama"}}}})
		s := m.start(o, pods)
		body, reply := s.inventory.Probe(m.t.Context(), backends.Probe{Backend: s.Backends().Backends[0], Path: backends.ChatPath})
		if !bytes.Contains(body, []byte("usage")) {
			m.t.Errorf("got %q, %+v", body, reply)
		}
	})
}

func TestFirstTokenFromAProviderIncludesTheQueue(t *testing.T) {
	t.Parallel()
	s := startHosted(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, hostedChunk+hostedEnd) })
	s.occupy()
	s.ask("paid", "20s")
	var records []usage.Request
	rhumbtest.Eventually(t, time.Minute, func() bool {
		records = s.gateway.Requests(usage.Filter{Key: "paid", Limit: 1, Minutes: 5})
		return len(records) > 0
	}, "the request's record")
	if r := records[0]; r.Provider != "acme" || r.TTFT < r.Queue {
		t.Errorf("%q sent a token after %d ns, of which %d were in the queue", r.Provider, r.TTFT, r.Queue)
	}
}

func TestErrorsOfAProvidersOwnModelCountUnderItsName(t *testing.T) {
	withProvider(t, func(int64, string) hostedReply { return hostedReply{status: http.StatusUnauthorized} }, func(s *hostedSite) {
		for _, model := range []string{"hosted-only", "hosted-only", "made-up"} { // the second finds the provider paused
			s.model = model
			s.ask("paid", "20s")
		}
		synctest.Wait()
		counts := map[string]any{}
		for _, c := range s.gateway.Activity(usage.Filter{Limit: 10, Minutes: 5}).Models {
			counts[c.Model] = c.Requests
		}
		if got := fmt.Sprint(counts); got != "map[_other:1 hosted-only:2]" {
			s.t.Error(got)
		}
	})
}

func TestProviderServesOnlyTheEmbeddingsOfTheSameModel(t *testing.T) {
	withProvider(t, func(int64, string) hostedReply { return hostedReply{200, `{"data":[{"embedding":[0.5]}]}`} }, func(s *hostedSite) {
		s.pods[0].Crash()
		for model, want := range map[string]bool{"llama": false, "chat": false, "hosted-only": true} {
			before := s.calls.Load()
			got := s.send("paid", http.MethodPost, "/v1/embeddings", `{"input":"hi","model":"`+model+`"}`)
			if strings.HasPrefix(got, "200") != want || (s.calls.Load() > before) != want {
				s.t.Errorf("%s: got %s after %d calls", model, got, s.calls.Load()-before)
			}
		}
	})
}

// A 404 is the client's if the provider is known to have the model or says so, and otherwise the operator's.
func TestProviders404IsJudgedByWhatTheModelHasServed(t *testing.T) {
	const noImages, unexplained = `"message":"No endpoints found that support image input"`, `"message":"no image for you"`
	for name, c := range map[string]struct {
		sinceServed time.Duration // 0 if it never has
		error       string
		isClients   bool
	}{
		"a known text":                {0, noImages, true},
		"any text after a success":    {time.Second, unexplained, true},
		"a wrong name":                {0, unexplained, false},
		"a model that was retired":    {time.Hour, unexplained, false},
		"a model that is called gone": {time.Second, unexplained + `,"code":"model_not_found"`, false},
	} {
		t.Run(name, func(t *testing.T) {
			withProvider(t, func(_ int64, body string) hostedReply {
				if strings.Contains(body, "image") {
					return hostedReply{404, `{"error":{` + c.error + `}}`}
				}
				return hostedReply{200, `{"choices":[{"text":"a"}],"usage":{"completion_tokens":1,"prompt_tokens":1}}`}
			}, func(s *hostedSite) {
				ask := func(prompt string) string {
					defer synctest.Wait()
					return s.send("paid", http.MethodPost, "/v1/completions", `{"model":"hosted-only","max_tokens":1,"prompt":"`+prompt+`"}`)
				}
				if c.sinceServed > 0 {
					ask("text")
					<-time.After(c.sinceServed)
				}
				for range 3 {
					if got := ask("image"); (strings.HasPrefix(got, "400") && strings.Contains(got, "image")) != c.isClients {
						s.t.Errorf("the image got %s", got)
					}
				}
				if got := ask("text"); strings.HasPrefix(got, "200") != c.isClients {
					s.t.Errorf("the key's next request got %s", got)
				}
			})
		})
	}
}
