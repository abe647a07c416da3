package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// namedBackend returns the URL of a backend whose responses have its name as their ID.
func namedBackend(t *testing.T, name string) string {
	mux := http.NewServeMux()
	for path, body := range map[string]string{
		"/v1/models":      `{"object":"list","data":[{"id":"m"}]}`,
		"/v1/completions": `{"id":"` + name + `","choices":[{"text":"hi","finish_reason":"stop"}]}`,
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			w.Header().Set("Content-Type", "application/json")
			_, _ = io.WriteString(w, body)
		})
	}
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}

// sendTurn sends a conversation's nth request on a new connection, and returns the name of the backend that served it.
func (r *restartRig) sendTurn(token string, conversation, n int) string {
	prompt := strings.Repeat(fmt.Sprintf("%010d", conversation), 2000+100*n)
	body := fmt.Sprintf(`{"model":"m","max_tokens":1,"prompt":%q}`, prompt)
	req, err := http.NewRequestWithContext(r.t.Context(), http.MethodPost, r.URL+"/v1/completions", strings.NewReader(body))
	failOn(r.t, err)
	req.Close = true
	req.Header.Set("Authorization", "Bearer "+token)
	res, err := http.DefaultClient.Do(req)
	failOn(r.t, err)
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		r.t.Fatalf("conversation %d: %s", conversation, res.Status)
	}
	var response struct{ ID string }
	failOn(r.t, json.NewDecoder(res.Body).Decode(&response))
	return response.ID
}

func TestRestartKeepsConversationsOnTheirPods(t *testing.T) {
	r := newRestartRig(t)
	r.configure(fmt.Sprintf("backends: [%s, %s]", namedBackend(t, "a"), namedBackend(t, "b")))
	token := createKey(t, "agents")
	r.start()
	var homes []string
	rhumbtest.Eventually(t, waitTimeout, func() bool {
		homes = append(homes, r.sendTurn(token, len(homes), 1))
		return len(homes) >= 8 && slices.Contains(homes, "a") && slices.Contains(homes, "b")
	}, "both backends have conversations")

	// The second process places no request, so the third depends on its snapshot alone.
	r.restart()
	r.restart()
	for conversation, home := range homes {
		if home != "a" {
			continue // balancing by load would then move every other conversation
		}
		if got := r.sendTurn(token, conversation, 2); got != home {
			t.Errorf("conversation %d moved from %s to %s", conversation, home, got)
		}
	}
}
