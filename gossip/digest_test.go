package gossip_test

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

func skipUnderRace(t *testing.T) {
	t.Helper()
	slowtest.SkipSlow(t, "it repeats for many members what shorter tests do with a few")
}

// fleetOf24 is 3 directors and an agent in each of 21 regions, 50 ms apart.
func fleetOf24(w *cluster) (directors []*proc, agents []core.AgentID) {
	w.t.Helper()
	w.net.Delay(oneWay(50 * time.Millisecond))
	for i := range 3 {
		directors = append(directors, w.add(fmt.Sprintf("d%d", i+1), nil))
	}
	for i := range 21 {
		name := fmt.Sprintf("region-%d/a", i)
		w.agent(name)
		agents = append(agents, core.AgentID(name))
	}
	w.until(time.Minute, "all know all", func() bool {
		for _, p := range w.procs {
			if p.alive() != 24 || !p.fresh(time.Hour, agents...) {
				return false
			}
		}
		return true
	})
	return directors, agents
}

// cutOff cuts a member off from some others, both ways.
func (w *cluster) cutOff(member string, from ...string) {
	a, others := w.addrs[member], map[netip.AddrPort]bool{}
	for _, name := range from {
		others[w.addrs[name]] = true
	}
	w.net.Cut(func(x, y netip.AddrPort) bool { return x == a && others[y] || y == a && others[x] })
}

// allSeeDraining reports whether all members see the given drain state for an agent.
func (w *cluster) allSeeDraining(agent core.AgentID, draining bool) bool {
	for _, p := range w.procs {
		if s := p.report(agent); s == nil || s.Draining != draining {
			return false
		}
	}
	return true
}

// permanentRejections counts rejected records, except duplicates and unknown keys, which are normal
// at startup.
func (p *proc) permanentRejections() float64 {
	refused := p.metric("rhumb_gossip_refused_total")
	for _, reason := range []string{"replayed", "unknown-key"} {
		refused -= p.metric("rhumb_gossip_refused_total", "reason="+reason)
	}
	return refused
}

// TestChangeReachesAll checks that a drain reaches every member within seconds at 10% loss,
// even if the region cannot reach two of three directors. Once in a few hundred runs a member
// misses all three urgent digests and waits 10 s for the next. Push/pull alone takes minutes.
func TestChangeReachesAll(t *testing.T) {
	skipUnderRace(t)
	t.Parallel()
	withCluster(t, func(w *cluster) {
		_, agents := fleetOf24(w)
		w.net.Loss(100)
		var longest time.Duration
		draining := true
		for _, agent := range []core.AgentID{agents[0], agents[7], agents[20], agents[7]} {
			w.cutOff(string(agent), "d1", "d2")
			advance(3 * time.Second)
			w.procs[string(agent)].draining.Store(draining)
			took := w.until(25*time.Second, "all know of the drain", func() bool { return w.allSeeDraining(agent, draining) })
			t.Logf("%s: all 24 know after %v", agent, took)
			longest = max(longest, took)
			draining = agent != agents[20] // the last step undoes the second drain
		}
		t.Logf("longest: %v", longest)
		for name, p := range w.procs {
			if refused := p.permanentRejections(); refused > 0 {
				t.Errorf("%s refused %v records", name, refused)
			}
		}
	})
}

// Digests deliver a status to a director that the agent cannot reach, without understating its
// age.
func TestUnreachableDirectorIsKeptInformed(t *testing.T) {
	skipUnderRace(t)
	t.Parallel()
	withCluster(t, func(w *cluster) {
		directors, agents := fleetOf24(w)
		agent := agents[3]
		w.cutOff(string(agent), "d1")
		advance(20 * time.Second)
		var over []time.Duration
		for range 400 {
			advance(100 * time.Millisecond)
			age := directors[0].ages()[agent]
			over = append(over, age)
			if best := directors[1].ages()[agent]; age < best-600*time.Millisecond {
				t.Fatalf("status age is %v at the partitioned director and %v at a connected one", age, best)
			}
		}
		slices.Sort(over)
		median, oldest := over[len(over)/2], over[len(over)-1]
		t.Logf("the age was %v in the median, %v at most", median, oldest)
		// A digest misses the director once in 50 times, so that two in a row may.
		const period, repair = 10500 * time.Millisecond, 2500 * time.Millisecond
		if median > period+repair || oldest > 3*period+repair {
			t.Errorf("the status was %v old in the median and %v at most", median, oldest)
		}
		if directors[0].metric("rhumb_gossip_wants_total", "result=asked") == 0 {
			t.Error("status was never requested; repair was not exercised")
		}
		// Agents of other regions, which are not direct recipients, also stay current.
		for _, name := range []string{"region-5/a", "region-20/a"} {
			if age := w.procs[name].ages()[agent]; age > 3*period+repair {
				t.Errorf("the status is %v old at %s", age, name)
			}
		}

		// Relaying understates an age only by transit time. The number of hops is random, so remove that time, and
		// wait for longer than a path through all members took.
		w.net.Delay(oneWay(0))
		advance(2 * time.Second)
		w.kill(string(agent))
		advance(20 * time.Second)
		const rounding = 24 * time.Millisecond // at most 1 ms per member
		if age := directors[0].ages()[agent]; age < 20*time.Second-rounding {
			t.Errorf("20 s after its end the status is %v old", age)
		}
	})
}

// TestGossipBytes checks the bandwidth budget of 48 kB/s (four 1,200-byte packets per 100 ms).
// An idle fleet of 24 uses a tenth of it, plus directly sent statuses.
func TestGossipBytes(t *testing.T) {
	skipUnderRace(t)
	t.Parallel()
	withCluster(t, func(w *cluster) {
		fleetOf24(w)
		advance(15 * time.Second)
		measure := func() float64 {
			const over = 30 * time.Second // three digests
			before := map[string]int64{}
			for name, p := range w.procs {
				before[name] = p.transport.Sent()
			}
			advance(over)
			most := 0.0
			for name, p := range w.procs {
				most = max(most, float64(p.transport.Sent()-before[name])/over.Seconds())
			}
			return most
		}
		quiet := measure()
		// Worst case: a region that toggles its drain every second.
		stop := make(chan struct{})
		w.wg.Go(func() {
			for draining := true; ; draining = !draining {
				for _, name := range []string{"region-0/a", "region-1/a", "region-2/a"} {
					w.procs[name].draining.Store(draining)
				}
				select {
				case <-stop:
					return
				case <-time.After(time.Second):
				}
			}
		})
		loud := measure()
		close(stop)
		t.Logf("packets of the busiest member: %.0f B/s when quiet, %.0f B/s while three regions flap", quiet, loud)
		const ceiling = 4 * 1200 / 0.1
		if quiet > ceiling/8 {
			t.Errorf("a quiet member sends %.0f B/s, more than %.0f", quiet, ceiling/8.0)
		}
		if loud > ceiling/4 {
			t.Errorf("with three regions flapping a member sends %.0f B/s, more than %.0f", loud, ceiling/4.0)
		}
	})
}

// TestPartitionEndsByDigest: what changed on the other side is known soon after
// the heal.
func TestPartitionEndsByDigest(t *testing.T) {
	skipUnderRace(t)
	t.Parallel()
	withCluster(t, func(w *cluster) {
		_, agents := fleetOf24(w)
		var east []netip.AddrPort
		for _, name := range []string{"d3", "region-0/a", "region-1/a", "region-2/a", "region-3/a"} {
			east = append(east, w.addrs[name])
		}
		w.net.Isolate(east...)
		advance(30 * time.Second)
		w.procs["region-0/a"].draining.Store(true)
		w.procs["region-20/a"].draining.Store(true)
		advance(10 * time.Second)
		if w.allSeeDraining("region-0/a", true) || w.allSeeDraining("region-20/a", true) {
			t.Error("the change crossed the partition; recovery was not exercised")
		}
		w.net.Heal()
		took := w.until(25*time.Second, "all know of both drains", func() bool {
			return w.allSeeDraining("region-0/a", true) && w.allSeeDraining("region-20/a", true)
		})
		t.Logf("all know %v after the heal", took)
		w.until(15*time.Second, "all is fresh at every director", func() bool {
			return w.procs["d1"].fresh(1500*time.Millisecond, agents...) && w.procs["d3"].fresh(1500*time.Millisecond, agents...)
		})
	})
}

// TestVersionsBeside checks mixed versions. An older member that neither understands digests
// nor relays does no harm, and a record of an unknown kind reaches every member once, with its
// age.
func TestVersionsBeside(t *testing.T) {
	withCluster(t, func(w *cluster) {
		for _, name := range []string{"d1", "d2"} {
			w.add(name, nil)
		}
		for i := range 8 {
			w.agent(fmt.Sprintf("region-%d/a", i))
		}
		old := joinMockPeer(w, "d9", &mockPeer{id: w.identity("d9"), state: []byte{}}) // empty push/pull state
		defer func() { _ = old.list.Shutdown() }()
		w.until(converge, "all are members", func() bool {
			for _, p := range w.procs {
				if p.alive() != 11 {
					return false
				}
			}
			return true
		})
		w.until(converge, "all have the agent's certificate", func() bool { return w.allSeeDraining("region-0/a", false) })
		w.until(converge, "the old member is sent a digest", func() bool { return len(old.received(4)) > 0 })
		id := w.identity("region-0/a")
		next := seal(t, &wire.Body{Kind: 99, Origin: "region-0/a", Epoch: 50, Version: 1, Key: "k", Payload: []byte("new")}, id.Cert.KeyID, signedBy(id))
		held, err := wire.EncodeHeld(&wire.Held{Envelope: next[1:], AgeMs: 5000})
		if err != nil {
			t.Fatal(err)
		}
		sent := time.Now()
		old.send(w, "d2", append([]byte{4}, held...))
		// Broadcast misses about one member in a hundred; push/pull covers the rest.
		w.until(converge, "the record is everywhere", func() bool {
			for name, p := range w.procs {
				if name != "region-0/a" && len(p.records()) == 0 {
					return false
				}
			}
			return true
		})
		advance(5 * time.Second)
		for name, p := range w.procs {
			if name == "region-0/a" {
				continue // the origin advances its epoch instead
			}
			got := p.records()
			if len(got) != 1 || got[0].Body.GetKind() != 99 {
				t.Fatalf("%s received %v, want one record of kind 99", name, got)
			}
			if heard := got[0].Heard.Sub(sent); heard > -4*time.Second || heard < -6*time.Second {
				t.Errorf("%s dates the record %v from sending, want about -5s", name, heard)
			}
			if n := p.metric("rhumb_gossip_refused_total", "reason=malformed") + p.metric("rhumb_gossip_refused_total", "reason=forged"); n > 0 {
				t.Errorf("%s refused %v records", name, n)
			}
		}
	})
}

// Forged, foreign and stale digests are not relayed.
func TestHostileDigests(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d1, d2 := w.add("d1", nil), w.add("d2", nil)
		w.agent("eu-west/a")
		w.agent("us-east/a")
		x := joinMockPeer(w, "d9", &mockPeer{id: w.identity("d9"), state: []byte{}})
		defer func() { _ = x.list.Shutdown() }()
		w.until(20*time.Second, "all are known", func() bool {
			return d1.fresh(time.Second, "eu-west/a", "us-east/a") && d2.fresh(time.Second, "eu-west/a", "us-east/a")
		})
		w.kill("eu-west/a")
		advance(5 * time.Second)
		eu, us, director := w.identity("eu-west/a"), w.identity("us-east/a"), w.identity("d1")
		digest := func(origin, region string, version uint64) *wire.Body {
			payload, err := wire.EncodeDigest(&wire.Digest{Region: region, Draining: true})
			if err != nil {
				t.Fatal(err)
			}
			return &wire.Body{Kind: wire.Kind_DIGEST, Origin: origin, Epoch: 50, Version: version, Payload: payload}
		}
		garbled := digest("us-east/a", "us-east", 9)
		garbled.Payload = []byte("x")
		for _, c := range []struct {
			name, reason string
			message      []byte
		}{
			{"of another region", "name", seal(t, digest("us-east/a", "eu-west", 9), us.Cert.KeyID, signedBy(us))},
			{"under another's name", "name", seal(t, digest("eu-west/a", "eu-west", 9), us.Cert.KeyID, signedBy(us))},
			{"signed by a director", "role", seal(t, digest("d1", "eu-west", 9), director.Cert.KeyID, signedBy(director))},
			{"signed with another key", "forged", seal(t, digest("eu-west/a", "eu-west", 9), eu.Cert.KeyID, func(b []byte) []byte { return signedBy(us)(b) })},
			{"that can't be read", "malformed", seal(t, garbled, us.Cert.KeyID, signedBy(us))},
		} {
			held, err := wire.EncodeHeld(&wire.Held{Envelope: c.message[1:]})
			if err != nil {
				t.Fatal(err)
			}
			count := d1.metric("rhumb_gossip_refused_total", "reason="+c.reason)
			x.send(w, "d1", append([]byte{4}, held...))
			if got := d1.metric("rhumb_gossip_refused_total", "reason="+c.reason); got != count+1 {
				t.Errorf("%s: refused %v times as %s", c.name, got-count, c.reason)
			}
		}
		advance(5 * time.Second)
		for _, reason := range []string{"forged", "name", "role", "malformed"} {
			if n := d2.metric("rhumb_gossip_refused_total", "reason="+reason); n > 0 {
				t.Errorf("%v records that are %s were passed on", n, reason)
			}
		}
		w.until(time.Minute, "a digest that is good is passed on", func() bool {
			return d2.metric("rhumb_gossip_records_total", "kind=digest", "result=accepted") > 0
		})
		if s := d1.report("eu-west/a"); s == nil || s.Draining {
			t.Errorf("the status became %+v", s)
		}

		// A valid digest of an unavailable status causes a few requests and does not change the stored
		// age.
		asked := d1.metric("rhumb_gossip_wants_total", "result=asked")
		held, err := wire.EncodeHeld(&wire.Held{Envelope: seal(t, digest("eu-west/a", "eu-west", 9), eu.Cert.KeyID, signedBy(eu))[1:]})
		if err != nil {
			t.Fatal(err)
		}
		x.send(w, "d1", append([]byte{4}, held...))
		advance(30 * time.Second)
		if n := d1.metric("rhumb_gossip_wants_total", "result=asked") - asked; n < 1 || n > 8 {
			t.Errorf("requested an unavailable status %v times", n)
		}
		if age := d1.ages()["eu-west/a"]; age < 35*time.Second {
			t.Errorf("a digest made the status %v old", age)
		}
	})
}

// TestPlaintextIsRefused: a member without the key gets nowhere.
func TestPlaintextIsRefused(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d := w.add("d1", nil)
		plain := w.add("d2", func(o *gossip.Options) { o.Keys, o.AllowPlaintext = nil, true })
		other := w.add("d3", func(o *gossip.Options) { o.Keys = [][]byte{make([]byte, ring.Size)} })
		w.agent("eu-west/a")
		w.until(10*time.Second, "those with the key meet", func() bool { return d.alive() == 2 })
		advance(30 * time.Second)
		if d.alive() != 2 || plain.alive() != 1 || other.alive() != 1 {
			t.Errorf("%d, %d and %d members alive; want 2 with the key and 1 each without it", d.alive(), plain.alive(), other.alive())
		}
		if n := len(plain.Snapshot().Reports) + len(other.Snapshot().Reports); n != 0 {
			t.Errorf("%d statuses without the key", n)
		}
	})
}

// Routine digests alone would take 10 s.
func TestCacheUseReachesOtherRegions(t *testing.T) {
	t.Parallel()
	withCluster(t, func(w *cluster) {
		w.add("d1", nil)
		eu, us := w.agent("eu-west/a"), w.agent("us-east/a")
		w.until(time.Minute, "all know all", func() bool { return eu.alive() == 3 && us.alive() == 3 && us.report("eu-west/a") != nil })
		advance(15 * time.Second)
		for _, tokens := range []uint64{300, 800, 1300, 500} {
			eu.contexts.Store(tokens)
			w.until(5*time.Second, "the other region knows how full the caches are", func() bool {
				return us.report("eu-west/a").Models[0].ContextTokens == tokens
			})
		}
	})
}
