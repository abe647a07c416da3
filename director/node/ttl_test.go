package node

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/dnsserver"
)

// A TTL below 5 s reaches every DNS answer. Drains and clients' proxies must not act on it.
func TestShortTTLAppliesOnlyToDNS(t *testing.T) {
	for _, ttl := range []time.Duration{0, time.Second, 4 * time.Second} {
		r := three(t)
		r.set.ttl = ttl
		r.controller = controller.New(r.set.controllerSettings(), director.Control{})
		a := r.answers()
		for _, name := range []string{"", "llama.", "eu-west.region."} {
			if answer, _, _ := a.Lookup(name+"inference.test.", dnsserver.Client{Prefix: from("81.2.69.1")}); answer.TTL != ttl {
				t.Errorf("%q has a TTL of %v, want %v", name, answer.TTL, ttl)
			}
		}
		if got := r.state.Load().table.TTL; got != 5*time.Second {
			t.Errorf("with a TTL of %v, a drain waits %v for cached answers, want 5s", ttl, got)
		}
		res := r.request(a, "/v1/route?model=llama", "81.2.69.1")
		var route routeResponse
		if err := json.NewDecoder(res.Body).Decode(&route); err != nil || route.TTL != 5 {
			t.Errorf("with a TTL of %v, a route lasts %d s, want 5: %v", ttl, route.TTL, err)
		}
		_ = res.Body.Close()
	}
}
