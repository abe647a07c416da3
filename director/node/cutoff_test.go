package node

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// nameServers returns ns1 to nsN at 198.51.100.1 to N.
func nameServers(n int) (all []dnsserver.NameServer) {
	for i := range n {
		all = append(all, dnsserver.NameServer{Name: fmt.Sprint("ns", i+1), Addrs: []netip.Addr{netip.AddrFrom4([4]byte{198, 51, 100, byte(i + 1)})}})
	}
	return all
}

// amongDirectors returns the rig of ns1, one of n directors.
func amongDirectors(t *testing.T, n int) *rig {
	t.Helper()
	r := three(t)
	r.set.name = "ns1"
	r.set.servers = nameServers(n)
	r.set.route = nil
	var known []gossip.Member
	for _, server := range r.set.servers {
		r.set.route = append(r.set.route, server.Addrs...)
		known = append(known, gossip.Member{Name: server.Name})
	}
	r.members = func() []gossip.Member { return known }
	return r
}

// reach advances time by the given number of seconds, in which only the named regions and peers are reached.
func (r *rig) reach(seconds int, names string) {
	for range seconds {
		r.now = r.now.Add(time.Second)
		var reached []core.RegionID
		for id := range r.reports {
			if !strings.Contains(names, string(id)) {
				r.probe(id, 9, 0)
				continue
			}
			r.publish(id, nil)
			r.probe(id, 0, 9)
			reached = append(reached, id)
		}
		for _, server := range r.set.servers {
			if strings.Contains(names, server.Name) {
				r.peers.add(director.Shared{By: server.Name, Steady: reached})
			}
		}
		r.step(r.now)
	}
}

// servedAddrs returns the first target's addresses in the answer to a British client.
func (r *rig) servedAddrs(name string) string {
	answer, _, _ := r.answers().Lookup(name+".inference.test.", dnsserver.Client{Prefix: british})
	return fmt.Sprint(answer.Targets[0].Addrs)
}

func TestCutOffDirector(t *testing.T) {
	r := amongDirectors(t, 3)
	var log strings.Builder
	n := &Node{loop: r.planLoop, log: slog.New(slog.NewTextHandler(&log, nil))}
	check := func(when string, cutOff bool) {
		t.Helper()
		n.logContact(r.state.Load())
		signs := []bool{
			errors.Is(n.checkReadiness(), errCutOff), len(n.cutOffWarnings()) == 1, testutil.ToFloat64(r.metrics.cutOff) == 1,
			r.answers().ReplyDelay() == director.CutOffDelay,
		}
		for _, sign := range signs {
			if sign != cutOff {
				t.Fatalf("%s: unready, warning, metric and delay are %v, want all %v", when, signs, cutOff)
			}
		}
		if got := r.servedAddrs("llama"); !strings.Contains(got, atUS) {
			t.Errorf("%s: London is sent to %s, want us-east", when, got)
		}
		if got, want := r.servedAddrs("route"), "[198.51.100.1 198.51.100.2]"; got != want {
			t.Errorf("%s: the redirectors are %s, want %s", when, got, want)
		}
	}
	r.reach(2, "eu-west us-east ap-northeast ns2 ns3")
	r.reach(10, "us-east ap-northeast ns2")
	check("after eu-west and ns3 died", false)
	r.reach(20, "")
	check("cut off", true)
	res := r.request(r.answers(), "/v2/models/llama", "81.2.69.1")
	if !strings.Contains(res.Header.Get("Location"), "us-east") || res.Header.Get("Rhumb-Degraded") == "" {
		t.Errorf("a redirect while cut off: %s %v", res.Status, res.Header)
	}
	r.reach(2, "us-east ap-northeast ns2")
	check("reconnected", false)
	if strings.Count(log.String(), "level=WARN") != 1 || !strings.Contains(log.String(), "no longer cut off") {
		t.Errorf("log:\n%s", &log)
	}
}

func TestAllRegionsDead(t *testing.T) {
	for _, c := range []struct {
		name      string
		directors int
		heard     string
		cutOff    bool
	}{
		{"a lone director cannot tell, and has no peer to wait for", 1, "", true},
		{"its peer confirms it", 2, "ns2", false},
	} {
		r := amongDirectors(t, c.directors)
		r.reach(2, "eu-west us-east ap-northeast "+c.heard)
		r.reach(10, c.heard)
		if got := r.state.Load().contact.cutOff; got != c.cutOff || r.answers().ReplyDelay() != 0 {
			t.Errorf("%s: cut off %v, delay %v", c.name, got, r.answers().ReplyDelay())
		}
		if got := r.servedAddrs("llama"); !strings.Contains(got, atEU) {
			t.Errorf("%s: London is sent to %s, want eu-west", c.name, got)
		}
	}
}

func TestCutOffRedirectorClosesConnections(t *testing.T) {
	r := amongDirectors(t, 2)
	o := redirect.DefaultOptions()
	o.Zone, o.Decider = "inference.test", r.answers()
	handler, err := redirect.New(o)
	if err != nil {
		t.Fatal(err)
	}
	server := newRedirectServer(handler, nil, false, r.log)
	server.yields = r.answers().yields
	for _, step := range []struct{ reached, want string }{{"us-east ns2", ""}, {"", "close"}} {
		r.reach(5, step.reached)
		w := httptest.NewRecorder()
		server.handle(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/route?model=llama", nil))
		if got := w.Header().Get("Connection"); w.Code != http.StatusOK || got != step.want {
			t.Errorf("reaching %q: status %d, Connection %q", step.reached, w.Code, got)
		}
	}
}

func TestAnswersBeginWithSync(t *testing.T) {
	r := three(t)
	synced := false
	r.synced = func() bool { return synced }
	r.after(0)
	synced = true
	r.after(time.Millisecond)
	if _, _, result := r.answers().Lookup("inference.test.", dnsserver.Client{Prefix: british}); result != dnsserver.Found {
		t.Errorf("the lookup's result is %v", result)
	}
}

func TestOnlyALoneDirectorDeniesAChallenge(t *testing.T) {
	for directors, want := range map[int]dnsserver.Result{1: dnsserver.NotFound, 2: dnsserver.Unsure} {
		for _, reached := range []string{"", "eu-west", "eu-west ns2"} {
			r := amongDirectors(t, directors)
			r.reach(20, reached)
			a := r.answers()
			check := func(name string, want dnsserver.Result) {
				if _, _, got := a.Lookup(name+".inference.test.", dnsserver.Client{Prefix: british}); got != want {
					t.Errorf("one of %d directors reaches %q: %s is %v, want %v", directors, reached, name, got, want)
				}
			}
			check("_acme-challenge", want)
			check("_acme-challenge.new.region", want)
			check("other", dnsserver.NotFound)
			a.texts = func(string) []string { return []string{"value"} }
			check("_acme-challenge", dnsserver.Found)
		}
	}
}
