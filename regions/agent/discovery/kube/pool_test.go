package kube

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

const readyJSON = `"conditions":[{"type":"Ready","status":"True"}],`

func podJSON(name, app, metadata, status string) string {
	return fmt.Sprintf(`{"apiVersion":"v1","kind":"Pod","metadata":{"name":%q,"namespace":"inference","labels":{"app":%q}%s},"status":{%s}}`, name, app, metadata, status)
}

// poolServer is an API server with one InferencePool, or none.
type poolServer struct {
	pool                  atomic.Value // its JSON, or ""
	poolEvents, podEvents chan string
}

func (s *poolServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	var items string
	query, events := r.URL.Query(), s.podEvents
	switch r.URL.Path + "?" + query.Get("fieldSelector") + query.Get("labelSelector") {
	case "/apis/inference.networking.k8s.io/v1/namespaces/inference/inferencepools?metadata.name=llama":
		items, events = fmt.Sprint(s.pool.Load()), s.poolEvents
	case "/api/v1/namespaces/inference/pods?app=old":
		items = podJSON("a", "old", "", `"podIPs":[{"ip":"fd00::1"},{"ip":"10.0.0.1"}]`) + "," + podJSON("pending", "old", "", "") + "," +
			podJSON("failed", "old", "", `"phase":"Failed","podIPs":[{"ip":"10.0.0.9"}]`)
	case "/api/v1/namespaces/inference/pods?app=new":
		items = podJSON("b", "new", "", readyJSON+`"podIPs":[{"ip":"10.0.0.2"}]`)
	default:
		http.NotFound(w, r)
		return
	}
	if query.Get("watch") == "" {
		_, _ = fmt.Fprintf(w, `{"apiVersion":"v1","kind":"PodList","metadata":{"resourceVersion":"1"},"items":[%s]}`, items)
		return
	}
	for http.NewResponseController(w).Flush() == nil {
		select {
		case <-r.Context().Done():
			return
		case object := <-events:
			_, _ = io.WriteString(w, `{"type":"MODIFIED","object":`+object+"}\n")
		}
	}
}

func TestInferencePool(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		api := &poolServer{poolEvents: make(chan string, 1), podEvents: make(chan string, 1)}
		api.pool.Store(`{"spec":{"selector":{"matchLabels":{"app":"old"}},"targetPorts":[{"number":8000}]}}`)
		server := startWith(t, api)
		o := DefaultOptions("")
		o.InferencePool, o.Namespace, o.Models = "llama", "inference", models
		o.connect = func(namespace string) (*client, error) { return newClient(server.config(), namespace) }
		s, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		sets := make(chan []core.Pod, 8)
		go func() { _ = s.Run(ctx, func(pods []core.Pod) { sets <- pods }) }()
		want := func(when, set string) {
			t.Helper()
			select {
			case pods := <-sets:
				var got []string
				for _, p := range pods {
					got = append(got, fmt.Sprint(p.ID, " ", p.HTTP, " ", p.Terminating))
					if p.Unready {
						got[len(got)-1] += " unready"
					}
				}
				if strings.Join(got, "; ") != set {
					t.Fatalf("%s: got %q, want %q", when, got, set)
				}
			case <-time.After(10 * time.Second):
				t.Fatalf("%s: no new set", when)
			}
			synctest.Wait()
		}
		change := func(pool string) {
			api.pool.Store(pool)
			api.poolEvents <- "{}"
		}
		want("at the start", "inference/a 10.0.0.1:8000 false unready")
		api.podEvents <- podJSON("a", "old", "", readyJSON+`"podIPs":[{"ip":"10.0.0.1"}]`)
		want("once it is ready", "inference/a 10.0.0.1:8000 false")
		api.podEvents <- podJSON("a", "old", `,"deletionTimestamp":"2030-01-01T00:00:00Z"`, readyJSON+`"podIPs":[{"ip":"10.0.0.1"}]`)
		want("after a deletion", "inference/a 10.0.0.1:8000 true")
		change("")
		want("without the pool", "")
		change(`{"spec":{"selector":{"matchLabels":{"app":"new"}},"targetPorts":[{"number":8000},{"number":8001}]}}`)
		want("with another selector and two ports", "inference/b 10.0.0.2:8000 false; inference/b/8001 10.0.0.2:8001 false")
		const b = "inference/b 10.0.0.2:8000 false; inference/b/8001 10.0.0.2:8001 false"
		relabel := func(role, annotations string) {
			pod := podJSON("c", "new", `,"annotations":{`+annotations+`}`, `"podIPs":[{"ip":"10.0.0.3"}]`)
			api.podEvents <- strings.Replace(pod, `"app"`, `"llm-d.ai/role":"`+role+`","app"`, 1)
		}
		relabel("decode", `"llm-d.ai/active-ports":"9000, 8001"`)
		want("with one active port", b+"; inference/c/8001 10.0.0.3:8001 false unready")
		relabel("prefill", "")
		want("as a prefill pod", b)
		relabel("prefill-decode", `"inference.networking.k8s.io/active-ports":"8000"`)
		want("with both roles and the older annotation", b+"; inference/c 10.0.0.3:8000 false unready")
	})
}
