package proxy_test

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// newOriginOf returns a rig whose first request spills over to peer. Its own pod is healthy, and counts its requests.
func newOriginOf(t *testing.T, peer *silentRig, local *atomic.Int32) *silentRig {
	healthy := healthyChat(t)
	g := newVirtualRig(t, 1, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == "PRI":
			http.Error(w, "only HTTP/1.1", http.StatusHTTPVersionNotSupported)
		case r.Header.Get(proxy.SpillHeader) != "":
			peer.proxy.Forward(w, r, &core.Query{Request: core.Request{Model: llama, Frontend: core.OpenAI, Replayable: true, Streams: true, From: "here"}})
		default:
			local.Add(1)
			healthy(w, r)
		}
	}, withSpiller(&fakeSpiller{urls: []string{"http://192.0.2.2:1"}}))
	g.pool.SetChecks(time.Now(), "a", llama, verdict.Checks{Finding: verdict.NotReady})
	time.AfterFunc(time.Second/2, func() { g.admit("a") })
	return &silentRig{virtualRig: g}
}

func TestSpilledRequestHasOneCopy(t *testing.T) {
	const minute = time.Minute
	for name, c := range map[string]struct {
		pods       []silence // of the peer
		probesFail bool
		starts     string
		returns    bool // the copy runs in the first region
	}{
		"the peer makes the copy":     {[]silence{{0, forever, false}, {}}, true, "ab", false},
		"that copy is silent too":     {[]silence{{0, minute, false}, {0, minute, false}}, true, "ab", false},
		"the peer has no other pod":   {[]silence{{0, forever, false}}, true, "a", true},
		"its only pod stops midway":   {[]silence{{midStream, forever, false}}, false, "a", true},
		"its only pod reads a prompt": {[]silence{{1, minute, false}}, false, "a", false},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				peer, local := newSilentRig(t, c.pods...), new(atomic.Int32)
				if c.probesFail {
					peer.failProbes("a")
					time.AfterFunc(5*time.Second, func() { peer.failProbes("b") })
				}
				done := make(chan struct{})
				var agent sync.WaitGroup
				agent.Go(func() { peer.superviseUntil(done) })
				text, took, _ := newOriginOf(t, peer, local).run(streamChat)
				<-time.After(10 * time.Second) // for the timers above
				close(done)
				agent.Wait()
				if !isWholeChat(text) || took > minute+time.Second {
					t.Errorf("after %s, got\n%s", took, text)
				}
				if returned := local.Load() > 0; peer.starts != c.starts || returned != c.returns {
					t.Errorf("started on the peer's pods %q, and at home: %t; want %q and %t", peer.starts, returned, c.starts, c.returns)
				}
			})
		})
	}
}
