package proxy_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
)

func TestWaitInsideAPodIsNotBilled(t *testing.T) {
	whole := estimated(3, 160) // 8 s at the assumed pace
	for name, c := range map[string]struct {
		engine           string
		active, waiting  int           // as the engine reports
		firstLeavesEarly time.Duration // before the second
		slots            int           // as the operator has set
		wasParallel      bool
		want             usage.Tokens
	}{
		"behind another":             {engine: engine.Ollama},
		"both leave together":        {engine: engine.Ollama, firstLeavesEarly: 10 * time.Millisecond},
		"started late":               {engine: engine.Ollama, firstLeavesEarly: 2 * time.Second, want: estimated(3, 40)},
		"the pod runs two":           {engine: engine.Ollama, wasParallel: true, want: whole},
		"it is said to run two":      {engine: engine.Ollama, slots: 2, want: whole},
		"in a reported queue":        {engine: engine.VLLM, active: 1, waiting: 1},
		"others are in that queue":   {engine: engine.VLLM, active: 2, waiting: 5, want: whole},
		"without a sign of queueing": {engine: engine.VLLM, active: 1, want: whole},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			g := newWaitRig(t, c.engine, c.slots)
			first := g.sendSilent("")
			defer first.Close()
			<-time.After(time.Second)
			if c.wasParallel {
				_, _, _ = g.post("/v1/completions", unaryRequest)
				g.want(usage.Served, exact(3, 0, 1))
			}
			second := g.sendSilent("")
			<-time.After(8*time.Second - c.firstLeavesEarly)
			if c.firstLeavesEarly > 0 {
				_ = first.Close()
				if r := g.next(); r.Output == 0 {
					t.Errorf("the request that ran is billed %+v", r.Tokens)
				}
				<-time.After(c.firstLeavesEarly)
			}
			g.pool.SetFacts(time.Now(), "a", llama, core.Facts{At: time.Now(), Active: c.active, Waiting: c.waiting})
			_ = second.Close()
			g.want(usage.Abandoned, c.want)
		})
	}
}

func TestPresumedWaitCountsTowardLimits(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		g := newWaitRig(t, engine.Ollama, 0)
		defer g.sendSilent("").Close()
		<-time.After(time.Second)
		token := g.requireKey(t, keyring.Key{Limits: quota.Limits{TokensPerDay: 3}})
		waiting := g.sendSilent(token)
		<-time.After(time.Second)
		_ = waiting.Close()
		g.want(usage.Abandoned, usage.Tokens{})
		<-time.After(time.Second)
		_, _, _ = g.post("/v1/completions", unaryRequest, "X-Api-Key", token)
		g.want(usage.Refused, usage.Tokens{})
	})
}

func TestWaitInsideAnotherRegionsPodIsNotBilled(t *testing.T) {
	const stay = 8 * time.Second
	for name, c := range map[string]struct {
		engine      string
		firstLeaves time.Duration
		want        usage.Tokens
	}{
		"behind another":        {engine.Ollama, 2 * stay, usage.Tokens{}},
		"both leave together":   {engine.Ollama, stay - 10*time.Millisecond, usage.Tokens{}},
		"started late":          {engine.Ollama, stay - 2150*time.Millisecond, estimated(3, 40)},
		"the engine may run it": {engine.VLLM, 2 * stay, estimated(3, 160)},
	} {
		runInVirtualTime(t, name, func(t *testing.T) {
			peer := newWaitRig(t, c.engine, 0)
			origin := newForwardingRig(t, peer)
			first := peer.sendSilent("")
			<-time.After(time.Second)
			second := origin.sendSilent("")
			time.AfterFunc(c.firstLeaves, func() { _ = first.Close() })
			time.AfterFunc(stay, func() { _ = second.Close() })
			<-time.After(3 * stay)
			origin.want(usage.Abandoned, c.want)
		})
	}
}

// newForwardingRig returns a rig without pods, whose requests take their turn at peer.
func newForwardingRig(t *testing.T, peer *recordingRig) *recordingRig {
	t.Helper()
	addr := startPod(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "PRI" {
			http.Error(w, "only HTTP/1.1", http.StatusHTTPVersionNotSupported)
			return
		}
		r.TLS = &tls.ConnectionState{PeerCertificates: []*x509.Certificate{{}}}
		peer.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, From: "here"}})
	})
	to := queueingPeer{&fakeSpiller{urls: []string{"http://" + addr}}}
	return newRecordingRig(t, engine.Generic, func(o *options) { o.Spill = to })
}

type queueingPeer struct{ *fakeSpiller }

func (p queueingPeer) Forward(now time.Time, req core.Query) (*place.QueueLease, bool) {
	lease, ok := p.Spill(now, req, true)
	return &place.QueueLease{SpillLease: lease, MayWait: true}, ok
}

func newWaitRig(t *testing.T, engineName string, slots int) *recordingRig {
	t.Helper()
	at := netip.MustParseAddrPort(startPod(t, silentOnRequest))
	g := newRecordingRig(t, engineName, nil, at.String())
	g.pool.SetPods(time.Now(), []core.Pod{{ID: "a", HTTP: at, GRPC: at, OpenAI: at, Models: []core.PodModel{{Name: llama, Slots: slots}}}})
	return g
}

func silentOnRequest(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	if r.Header.Get("Test-Pod") != "" {
		<-r.Context().Done()
		return
	}
	<-time.After(time.Second)
	_, _ = io.WriteString(w, `{"usage":{"prompt_tokens":3,"completion_tokens":1}}`)
}

// sendSilent sends a request that silentOnRequest never answers.
func (g *recordingRig) sendSilent(token string) net.Conn {
	conn := g.dial()
	fmt.Fprintf(conn, "POST /v1/completions HTTP/1.1\r\nHost: x\r\nTest-Pod: silent\r\nX-Api-Key: %s\r\nContent-Length: %d\r\n\r\n%s", token, len(unaryRequest), unaryRequest)
	return conn
}
