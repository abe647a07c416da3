package agent

import (
	"context"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

func TestOverloadStillAnswersClientsThatTimeOut(t *testing.T) {
	slowtest.SkipSlow(t, "it runs an agent for minutes of virtual time")
	const service, timeout, calls = 4 * time.Second, 20 * time.Second, 80
	for _, stated := range []string{"20.0", "None"} {
		inVirtualTime(t, func(m *members) {
			m.count, m.slots, m.token = 1, 1, service/20
			o, pods := m.options("eu-west", "llama")
			o.Standalone = true
			s := m.start(o, pods)
			var answers atomic.Int64
			var clients sync.WaitGroup
			for range calls {
				clients.Go(func() {
					ctx, cancel := context.WithTimeout(m.t.Context(), timeout)
					defer cancel()
					req, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.url("/v2/models/llama/generate"), strings.NewReader(unaryPrompt("slow", 20)))
					req.Header.Set("X-Stainless-Read-Timeout", stated)
					if res, err := s.client.Do(req); err == nil && res.Body.Close() == nil && res.StatusCode == http.StatusOK {
						answers.Add(1)
					}
				})
				wakeup.Sleep(m.t.Context(), service/2+time.Millisecond)
			}
			if clients.Wait(); answers.Load() < calls/2*7/10 {
				m.t.Errorf("timeout %s: %d answers, of %d that the pod can make", stated, answers.Load(), calls/2)
			}
		})
	}
}

func TestProvenCapacityIsReadAndSaved(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		o, pods := m.options("eu-west", "llama")
		o.Standalone, o.StateFile = true, filepath.Join(m.t.TempDir(), "limits.json")
		found := podsOf(m.t, &o)
		proof := `{"model":"llama","pod":"` + string(found[0].ID) + `","running":3}`
		if err := os.WriteFile(o.StateFile+proofsSuffix, []byte(`{"version":1,"proofs":[`+proof+`]}`), 0o600); err != nil {
			m.t.Fatal(err)
		}
		s := m.start(o, pods)
		_ = os.Remove(o.StateFile + proofsSuffix)
		s.stop()
		_ = s.end()
		if saved, err := os.ReadFile(o.StateFile + proofsSuffix); !strings.Contains(string(saved), `"running":3`) {
			m.t.Errorf("saved %q, %v", saved, err)
		}
	})
}
