package node

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// gatewaysOnOnePort starts two self-identifying gateways on the same port of two addresses.
func gatewaysOnOnePort(t *testing.T) (port string, doors map[netip.Addr]*httptest.Server) {
	t.Helper()
	var listen net.ListenConfig
	addrs := []netip.Addr{netip.MustParseAddr("127.31.0.1"), netip.MustParseAddr("127.31.0.2")}
	for range 100 { // until a port is free at both
		first, err := listen.Listen(t.Context(), "tcp", netip.AddrPortFrom(addrs[0], 0).String())
		if err != nil {
			t.Fatal(err)
		}
		_, port, _ = net.SplitHostPort(first.Addr().String())
		second, err := listen.Listen(t.Context(), "tcp", net.JoinHostPort(addrs[1].String(), port))
		if err != nil {
			_ = first.Close()
			continue
		}
		doors = map[netip.Addr]*httptest.Server{}
		for i, l := range []net.Listener{first, second} {
			s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, addrs[i].String()) }))
			_ = s.Listener.Close()
			s.Listener = l
			s.Start()
			t.Cleanup(s.Close)
			doors[addrs[i]] = s
		}
		return port, doors
	}
	t.Fatal("no port is free at two addresses")
	return "", nil
}

// TestClientsTryTheNextRegion checks that Go's resolver and dialer survive an undetected region failure with a
// two-region answer, but not with one region.
func TestClientsTryTheNextRegion(t *testing.T) {
	t.Parallel()
	port, doors := gatewaysOnOnePort(t)
	r := newRig(t, director.Host{Label: "one", Model: "llama"}, director.Host{Label: "two", Model: "llama", Places: 2}).
		region("eu-west", dublin, serves("llama", 24, 0)).region("us-east", virginia, serves("llama", 24, 0))
	for id, addr := range map[core.RegionID]string{"eu-west": "127.31.0.1", "us-east": "127.31.0.2"} {
		r.publish(id, func(s *core.Status) { s.Endpoints[0].Addrs = []netip.Addr{netip.MustParseAddr(addr)} })
	}
	at := nameServer(t, r.answers())
	resolver := &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, at.String())
	}}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: (&net.Dialer{Resolver: resolver}).DialContext}, Timeout: waitLimit}
	get := func(host string) (string, error) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+host+".inference.test.:"+port+"/", nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := client.Do(req)
		if err != nil {
			return "", err
		}
		defer func() { _ = res.Body.Close() }()
		text, err := io.ReadAll(res.Body)
		return string(text), err
	}
	reply, err := dnstest.Ask(t.Context(), dnstest.Query{Server: at, Name: "two.inference.test"})
	if err != nil || len(reply.Addrs) != 2 {
		t.Fatalf("%+v, %v", reply, err)
	}
	for _, host := range []string{"one", "two"} {
		if got, err := get(host); got != reply.Addrs[0].String() {
			t.Errorf("a client of %s comes to %q (%v), want %s", host, got, err, reply.Addrs[0])
		}
	}
	doors[reply.Addrs[0]].Close()
	if got, err := get("two"); got != reply.Addrs[1].String() {
		t.Errorf("once its region has ended, a client of two comes to %q (%v), want %s", got, err, reply.Addrs[1])
	}
	if got, err := get("one"); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("once its region has ended, a client of one comes to %q: %v", got, err)
	}
}

// TestASharedAddressIsNamedOnce covers regions behind one anycast address.
func TestASharedAddressIsNamedOnce(t *testing.T) {
	r := newRig(t, director.Host{Label: "four", Model: "llama", Places: 4}).
		region("eu-west", dublin, serves("llama", 24, 0)).region("us-east", virginia, serves("llama", 24, 0)).region("ap-northeast", tokyo, serves("llama", 24, 0))
	for _, shared := range []core.RegionID{"us-east", "ap-northeast"} {
		r.publish(shared, func(s *core.Status) { s.Endpoints[0].Addrs = r.reports["eu-west"].Status.Endpoints[0].Addrs[:1] })
	}
	answer, _, _ := r.answers().Lookup("four.inference.test.", dnsserver.Client{Prefix: british})
	if first(answer) != "192.0.2.1" || len(answer.Addrs) != 2 { // one of each family
		t.Errorf("%v", answer.Addrs)
	}
}

// TestExtraRegionsNeedHeadroom checks that extra regions follow headroom even when the table does not change.
func TestExtraRegionsNeedHeadroom(t *testing.T) {
	r := newRig(t, director.Host{Label: "two", Model: "llama", Places: 2}).
		region("eu-west", dublin, serves("llama", 24, 0)).region("us-east", virginia, serves("llama", 24, 0)).region("ap-northeast", tokyo, serves("llama", 24, 0))
	r.decided = func(core.ModelName, core.CellID, int64) {} // demand would change the plan
	r.set.ttl = 5 * time.Second                             // keeps TTL changes from altering the table
	r.controller = controller.New(r.set.controllerSettings(), director.Control{})
	a, hash := r.answers(), uint64(0)
	for _, step := range []struct {
		load uint32 // in us-east
		want string
	}{{0, "192.0.2.2"}, {23, "192.0.2.3"}, {0, "192.0.2.2"}} {
		r.publishAll(func(s *core.Status) {
			if s.Region == "us-east" {
				s.Models = []core.ModelStatus{serves("llama", 24, step.load)}
			}
		})
		r.after(controller.PlanEvery)
		answer, _, _ := a.Lookup("two.inference.test.", dnsserver.Client{Prefix: british})
		if first(answer) != "192.0.2.1" || len(answer.Addrs) != 4 || answer.Addrs[1].String() != step.want {
			t.Errorf("with %d of 24 in us-east: %v, want 192.0.2.1, then %s", step.load, answer.Addrs, step.want)
		}
		if now := r.state.Load().table.Hash; hash != 0 && hash != now {
			t.Error("the plan changed")
		} else {
			hash = now
		}
	}
}
