package agent

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestQueuedRequestsOfAWithdrawnKeyDoNotStart(t *testing.T) {
	const queued = 5
	for name, c := range map[string]struct {
		change func(*keyring.Key)
		want   int
	}{
		"revoked":  {func(k *keyring.Key) { k.ID = "other" }, http.StatusUnauthorized},
		"disabled": {func(k *keyring.Key) { k.Disabled = true }, http.StatusUnauthorized},
		"expired":  {func(k *keyring.Key) { k.Expires = time.Now().Add(time.Second) }, http.StatusUnauthorized},
		"rotated":  {func(k *keyring.Key) { k.Hash[0]++ }, http.StatusUnauthorized},
		"limited":  {func(k *keyring.Key) { k.Rate = 1 }, http.StatusOK},
		"in its grace period": {func(k *keyring.Key) {
			k.Previous = k.SecretUntil(time.Now().Add(time.Hour))
			k.Hash[0]++
		}, http.StatusOK},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				m.count, m.slots = 1, 1
				o, pods := m.options("eu-west", "llama")
				o.Keys, o.Standalone = ringWith(m.t, keyring.Key{ID: "team"}), true
				s := m.start(o, pods)
				send := func(tokens int, statuses chan<- int) {
					res, _, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), unaryPrompt("", tokens), "X-Api-Key", tokenOf("team"))
					if err != nil {
						m.t.Error(err)
						res = new(http.Response)
					}
					statuses <- res.StatusCode
				}
				running, waiting := make(chan int, 1), make(chan int, queued)
				go send(1000, running)
				<-time.After(time.Second)
				for range queued {
					go send(1, waiting)
				}
				<-time.After(time.Second / 2)
				synctest.Wait()
				if got := s.local.Queue.WaitingFor("llama"); got != queued {
					m.t.Fatalf("%d requests wait", got)
				}
				key := *o.Keys.Named("team")
				c.change(&key)
				o.Keys = o.Keys.With(map[string]*keyring.Key{"team": nil}).With(map[string]*keyring.Key{key.ID: &key})
				if err := s.Reload(o); err != nil {
					m.t.Fatal(err)
				}
				for range queued {
					if got := <-waiting; got != c.want {
						m.t.Errorf("a queued request got %d", got)
					}
				}
				if got := <-running; got != http.StatusOK {
					m.t.Errorf("the running request got %d", got)
				}
			})
		})
	}
}
