package agent

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// contextPod is an engine that takes each word for a token, and answers with its name after a second for each "slow".
type contextPod struct {
	name     string
	context  int
	unlisted bool
	dead     atomic.Bool
	refusals atomic.Int32
}

func (p *contextPod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var chat struct{ Messages []struct{ Content string } }
	_ = json.NewDecoder(r.Body).Decode(&chat) // a health check has no body
	text := fmt.Sprint(chat.Messages)
	switch {
	case p.dead.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.Method == http.MethodGet && p.unlisted:
		_, _ = fmt.Fprint(w, `{"data":[{"id":"llama"}]}`)
	case r.Method == http.MethodGet:
		_, _ = fmt.Fprintf(w, `{"data":[{"id":"llama","max_model_len":%d}]}`, p.context)
	case strings.Contains(text, "invalid"):
		p.refusals.Add(1)
		http.Error(w, `{"error":{"message":"invalid"}}`, http.StatusBadRequest)
	case len(strings.Fields(text)) > p.context:
		p.refusals.Add(1)
		http.Error(w, fmt.Sprintf(`{"error":{"message":"maximum context length is %d tokens"}}`, p.context), http.StatusBadRequest)
	default:
		<-time.After(time.Duration(strings.Count(text, "slow")) * time.Second)
		_, _ = fmt.Fprintf(w, `{"choices":[{"text":"served by %s"}]}`, p.name)
	}
}

// startOnContexts starts an agent in front of pods with one slot each.
func (m *members) startOnContexts(pods ...*contextPod) *site {
	o, simulated := m.options("us-east", "llama")
	specs := podsOf(m.t, &o)[:len(pods)]
	for i, p := range pods {
		specs[i].HTTP, specs[i].GRPC, specs[i].Metrics = netip.AddrPort{}, netip.AddrPort{}, netip.AddrPort{}
		specs[i].OpenAI, specs[i].Models = m.serve(p), []core.PodModel{{Name: "llama", Slots: 1}}
	}
	setPods(m.t, &o, specs)
	s := m.start(o, simulated[:len(pods)])
	<-time.After(time.Second)
	return s
}

// answerTo returns the response to a chat with the given messages.
func (s *site) answerTo(texts ...string) string {
	messages := `[{"role":"user","content":"` + strings.Join(texts, `"},{"role":"user","content":"`) + `"}]`
	_, text, err := s.do(http.MethodPost, s.url("/v1/chat/completions"), `{"model":"llama","messages":`+messages+`}`)
	if err != nil {
		s.t.Error(err)
	}
	return text
}

func (s *site) wantAnswer(prompt, want string) {
	s.t.Helper()
	if got := s.answerTo(prompt); !strings.Contains(got, want) {
		s.t.Errorf("a prompt of %d bytes got %s, want %q", len(prompt), got, want)
	}
}

func TestConversationsKeepTheirPodsByDefault(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		s := m.startOnContexts(&contextPod{name: "a", context: 1e6}, &contextPod{name: "b", context: 1e6}, &contextPod{name: "c", context: 1e6})
		system, homes := strings.Repeat("Follow the rules. ", 200), map[string]bool{}
		for _, question := range []string{"one", "two", "three"} {
			texts := []string{system, strings.Repeat(question+" ", 200)}
			home := s.answerTo(texts...)
			homes[home] = true
			for range 3 {
				texts = append(texts, "ok", "go on")
				if got := s.answerTo(texts...); got != home {
					m.t.Errorf("got %s after %s", got, home)
				}
			}
		}
		if len(homes) != 3 {
			m.t.Errorf("three conversations began on %v", homes)
		}
	})
}

// Prompts of a size that is estimated rightly, too low and too high. Only the last fits in 1,000 tokens.
var (
	longPrompt   = strings.Repeat("pad ", 1500)
	densePrompt  = strings.Repeat("a ", 1500)
	sparsePrompt = strings.Repeat("comprehensibility ", 500)
)

func TestLongPromptsReachALargerContext(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		small, large := &contextPod{name: "small", context: 1000}, &contextPod{name: "large", context: 2000}
		s := m.startOnContexts(small, large)
		for range 4 {
			s.wantAnswer(longPrompt, "served by large")
			s.wantAnswer(longPrompt+longPrompt, "maximum context length is 2000")
		}
		if got := small.refusals.Load(); got > 0 {
			m.t.Errorf("the small pod was sent %d prompts that were evidently too long", got)
		}
		for range 30 {
			s.wantAnswer(densePrompt, "served by large")
		}
		before := small.refusals.Load() + large.refusals.Load()
		s.wantAnswer("invalid", "invalid")
		s.wantAnswer("invalid", "invalid")
		if got := small.refusals.Load() + large.refusals.Load() - before; got != 2 {
			m.t.Errorf("two invalid requests were sent %d times", got)
		}

		// While the large pod is full, long prompts wait for it, and hold up nothing that the small pod can serve.
		var waiting sync.WaitGroup
		for _, prompt := range []string{longPrompt + "slow slow slow", longPrompt, densePrompt} {
			waiting.Go(func() { s.wantAnswer(prompt, "served by large") })
			<-time.After(100 * time.Millisecond)
		}
		begun := time.Now()
		s.wantAnswer(sparsePrompt, "served by small")
		if took := time.Since(begun); took > 100*time.Millisecond {
			m.t.Errorf("a request for the idle pod took %v", took)
		}
		waiting.Wait()

		large.dead.Store(true)
		<-time.After(10 * time.Second)
		begun = time.Now()
		s.wantAnswer(sparsePrompt, "served by small")
		s.wantAnswer(longPrompt, "maximum context length is 1000")
		if took := time.Since(begun); took > 100*time.Millisecond {
			m.t.Errorf("without the large pod, requests took %v", took)
		}
	})
}

func TestPodsThatListNoContextAreTriedOnce(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		one, other := &contextPod{context: 500, unlisted: true}, &contextPod{context: 500, unlisted: true}
		listed := &contextPod{name: "listed", context: 1000}
		s := m.startOnContexts(one, other, listed)
		s.wantAnswer(longPrompt, "maximum context length is 1000")
		if got := one.refusals.Load() + other.refusals.Load() + listed.refusals.Load(); got != 2 {
			m.t.Errorf("the request was sent %d times", got)
		}
		for range 3 {
			s.wantAnswer(longPrompt[:3000], "served by listed")
		}
	})
}
