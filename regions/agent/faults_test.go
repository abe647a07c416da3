package agent

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// A response of a faultyFleet takes 5 s.
const (
	faultToken  = 100 * time.Millisecond
	faultTokens = 50
)

// faultyFleet is a fleet in virtual time. Clients use home, which spills over to the peers in their order.
type faultyFleet struct {
	t      *testing.T
	home   *site
	peers  []*site
	pods   []*tritontest.Pod // of all regions
	silent sync.Map          // addresses whose packets are dropped
	outage linkOutage
}

// withFaultyFleet runs f with a fleet that has the given number of pods in each region, starting with home.
func withFaultyFleet(t *testing.T, pods []int, f func(*faultyFleet)) {
	t.Helper()
	inVirtualTime(t, func(m *members) {
		g := &faultyFleet{t: m.t}
		m.token, m.slots = faultToken, 32
		var sites []*site
		for i, count := range pods {
			m.count = count
			o, started := m.options(core.RegionID(fmt.Sprint("region-", i)), "llama")
			o.resumes(m.t)
			o.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
				c, err := m.memory.dial(ctx, network, address)
				if err != nil {
					return nil, err
				}
				c = g.outage.affect(c, address)
				return lossyConn{c, func() bool { _, is := g.silent.Load(address); return is }}, nil
			}
			sites, g.pods = append(sites, m.start(o, started)), append(g.pods, started...)
		}
		g.home, g.peers = sites[0], sites[1:]
		<-time.After(15 * time.Second) // for each region to learn the others' weights
		row := spillRowFrom(g.home.opts.Region, "llama")
		for _, peer := range g.peers {
			row.Targets = append(row.Targets, peer.target(m.slots))
		}
		g.home.spill.Heard(time.Now(), row)
		f(g)
	})
}

// emptyHome removes the pods of home, so that every request spills over.
func (g *faultyFleet) emptyHome() {
	for _, p := range g.home.pods {
		p.Crash()
	}
	<-time.After(5 * time.Second)
}

// loseBusyPeer waits, and then applies lose to the peer that runs the most requests, of those not lost before.
func (g *faultyFleet) loseBusyPeer(after time.Duration, lose func(*site)) {
	<-time.After(after)
	busy := slices.MaxFunc(g.peers, func(a, b *site) int { return runningOn(a.pods...) - runningOn(b.pods...) })
	if runningOn(busy.pods...) == 0 {
		g.t.Error("no peer runs a request")
	}
	g.peers = slices.DeleteFunc(g.peers, func(s *site) bool { return s == busy })
	lose(busy)
}

// silence drops the packets between a gateway and the others. Its gossip goes on, so only they can notice.
func (g *faultyFleet) silence(s *site) { g.silent.Store(s.Addrs()[0].String(), true) }

// lossyConn drops all data while its peer is silent.
type lossyConn struct {
	net.Conn
	silent func() bool
}

func (c lossyConn) Read(p []byte) (int, error) {
	for {
		if n, err := c.Conn.Read(p); err != nil || !c.silent() {
			return n, err
		}
	}
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.silent() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// Forms of a response.
const streamed, unstreamed = true, false

// complete sends a completion to home.
func (g *faultyFleet) complete(form bool) (*http.Response, string, error) {
	body := fmt.Sprintf(`{"model":"llama","prompt":"hello","max_tokens":%d,"stream":%t}`, faultTokens, form)
	return g.home.do(http.MethodPost, g.home.url("/v1/completions"), body, "Content-Type", "application/json")
}

var completionText = regexp.MustCompile(`"text":"([^"]*)"`)

// expectServed sends n requests at once, and runs fault meanwhile. Each must get its whole text, with at most the given delay.
func (g *faultyFleet) expectServed(n int, form bool, delay time.Duration, fault func()) {
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			began := time.Now()
			_, body, err := g.complete(form)
			var text strings.Builder
			for _, match := range completionText.FindAllStringSubmatch(body, -1) {
				text.WriteString(match[1])
			}
			if err != nil || text.String() != expectedText("llama", "hello", faultTokens) {
				g.t.Errorf("got %v and a body that ends in %q", err, body[max(0, len(body)-300):])
			}
			if late := time.Since(began) - faultTokens*faultToken; late > delay {
				g.t.Errorf("delayed by %v, want at most %v", late, delay)
			}
		})
	}
	fault()
	all.Wait()
}

func TestRequestsSurviveTheDeathOfTheirSpilloverTarget(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	withFaultyFleet(t, []int{1, 1, 1}, func(g *faultyFleet) {
		g.emptyHome()
		g.expectServed(12, unstreamed, 3*time.Second, func() { g.loseBusyPeer(2*time.Second, (*site).Kill) })
	})
}

func TestRequestsSurviveTheDeathOfAMachineWithTwoPods(t *testing.T) {
	withFaultyFleet(t, []int{2, 1}, func(g *faultyFleet) {
		g.expectServed(12, unstreamed, 3*time.Second, func() {
			<-time.After(2 * time.Second)
			g.home.pods[1].Hang(true) // it still accepts connections when the first pod's are reset
			g.home.pods[0].Crash()
			<-time.After(10 * time.Millisecond)
			g.home.pods[1].Crash()
		})
	})
}

func TestNewRequestLeavesFrozenPods(t *testing.T) {
	withFaultyFleet(t, []int{2, 1}, func(g *faultyFleet) {
		g.home.pods[0].Hang(true)
		g.home.pods[1].Hang(true)
		// No probe has timed out yet, but both pods will have failed theirs when the request may be copied, a second later.
		<-time.After(350 * time.Millisecond)
		g.expectServed(1, streamed, 5*time.Second, func() {})
	})
}

func TestCopyAvoidsAPodThatHasJustFrozen(t *testing.T) {
	withFaultyFleet(t, []int{2, 1}, func(g *faultyFleet) {
		g.expectServed(1, unstreamed, 10*time.Second, func() {
			<-time.After(2 * time.Second)
			busy := slices.IndexFunc(g.home.pods, func(p *tritontest.Pod) bool { return inFlightOn(p) > 0 })
			g.home.pods[busy].Hang(true)
			<-time.After(700 * time.Millisecond) // before the copy can start
			g.home.pods[1-busy].Hang(true)
		})
	})
}

// Triton reports a dead engine with status 400.
func TestDeadEngineOfAPeerIsNotTheClientsFault(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	withFaultyFleet(t, []int{1, 2, 1}, func(g *faultyFleet) {
		g.emptyHome()
		for _, p := range g.peers[0].pods {
			p.DeadRate(1000)
		}
		res, body, err := g.home.do(http.MethodPost, g.home.url("/v2/models/llama/generate"), unaryPrompt("q", 1))
		if err != nil || res.StatusCode != http.StatusOK {
			g.t.Errorf("got %v, %v, %s", err, res, body)
		}
	})
}

func TestStreamPausesOnceWhenAllPodsStall(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	withFaultyFleet(t, []int{3, 1}, func(g *faultyFleet) {
		var client sync.WaitGroup
		began := time.Now()
		g.home.streamWhole(&client, faultTokens, "1")
		<-time.After(time.Second)
		for _, p := range g.home.pods {
			p.Zombie("llama", tritontest.Hanging)
		}
		client.Wait()
		if pause := time.Since(began) - faultTokens*faultToken; pause > 5*time.Second {
			g.t.Errorf("paused for %v, want at most 5s", pause)
		}
	})
}

func TestThirdRegionServesWhileTwoReturnErrors(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	withFaultyFleet(t, []int{2, 2, 1}, func(g *faultyFleet) {
		for _, p := range g.pods[:4] {
			p.ErrorRate(1000)
		}
		g.expectServed(20, unstreamed, time.Second, func() {})
	})
}

// TestThirdRegionServesWhileEnginesOfTwoAreBroken makes engines fail every request, while they pass health checks. Triton
// then answers generate_stream with status 400, and drops the connection of a streamed completion.
func TestThirdRegionServesWhileEnginesOfTwoAreBroken(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for _, spilled := range []bool{false, true} {
		withFleet := func(f func(g *faultyFleet, breakEngines func())) {
			withFaultyFleet(t, []int{2, 2, 1}, func(g *faultyFleet) {
				if spilled {
					g.emptyHome()
				}
				f(g, func() {
					for _, p := range g.pods[:4] {
						p.Zombie("llama", tritontest.Failing)
					}
				})
			})
		}
		withFleet(func(g *faultyFleet, breakEngines func()) {
			breakEngines()
			g.expectServed(2, streamed, time.Second, func() {})
		})
		withFleet(func(g *faultyFleet, breakEngines func()) {
			x, err := g.home.open("llama", "1", faultTokens)
			if err != nil {
				g.t.Fatal(err)
			}
			began := time.Now()
			time.AfterFunc(time.Second, breakEngines)
			text := x.text(g.t, -1)
			if _, err := x.readRemaining(); err != nil || text != expectedText("llama", "hello there", faultTokens) {
				g.t.Errorf("spilled: %t; a running stream got %q, %v", spilled, text, err)
			}
			if pause := time.Since(began) - faultTokens*faultToken; pause > time.Second {
				g.t.Errorf("spilled: %t; a running stream paused for %v, want at most 1s", spilled, pause)
			}
		})
	}
}

// TestLaterAttemptNoticesASilentPeer lets one attempt fail, and then silences the peer that runs the next. Only a stream
// survives two losses, because other requests have one replay.
func TestLaterAttemptNoticesASilentPeer(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	const noticed = 5 * time.Second // by pings
	t.Run("after an error", func(t *testing.T) {
		withFaultyFleet(t, []int{1, 1, 1}, func(g *faultyFleet) {
			g.home.pods[0].ErrorRate(1000)
			// The delay includes the work that is lost. At a whole second, the silence would race with a ping.
			const betweenPings = 1500 * time.Millisecond
			g.expectServed(1, unstreamed, noticed+time.Second, func() { g.loseBusyPeer(betweenPings, g.silence) })
		})
	})
	t.Run("after the death of a pod", func(t *testing.T) {
		withFaultyFleet(t, []int{1, 1, 1}, func(g *faultyFleet) {
			g.expectServed(1, streamed, noticed+time.Second, func() {
				<-time.After(time.Second)
				g.home.pods[0].Crash()
				g.loseBusyPeer(2*time.Second, g.silence)
			})
		})
	})
	t.Run("after a silent peer", func(t *testing.T) {
		withFaultyFleet(t, []int{1, 1, 1, 1}, func(g *faultyFleet) {
			g.emptyHome()
			g.expectServed(1, streamed, 2*noticed+time.Second, func() {
				g.loseBusyPeer(time.Second, g.silence)
				g.loseBusyPeer(noticed+2*time.Second, g.silence)
			})
		})
	})
}

// TestRequestKillsTwoPodsAcrossSpillover crashes every pod soon after it has begun the request.
func TestRequestKillsTwoPodsAcrossSpillover(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for _, form := range []bool{streamed, unstreamed} {
		withFaultyFleet(t, []int{1, 3}, func(g *faultyFleet) {
			var client sync.WaitGroup
			client.Go(func() {
				res, body, err := g.complete(form)
				if err != nil || res.Header.Get("X-Should-Retry") != "false" && !strings.Contains(body, "do not send it again") {
					g.t.Errorf("the client is not told to stop: %v %v %s", err, res, body)
				}
			})
			killed := 0
			for range 40 {
				<-time.After(5 * faultToken / 2)
				if i := slices.IndexFunc(g.pods, func(p *tritontest.Pod) bool { return inFlightOn(p) > 0 }); i >= 0 {
					g.pods[i].Crash()
					killed++
				}
			}
			if client.Wait(); killed != 2 {
				g.t.Errorf("streamed: %t; killed %d pods, want 2", form, killed)
			}
		})
	}
}
