package gossip

import (
	"errors"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// pair is a director and an agent connected only by status probes.
type pair struct {
	t        *testing.T
	now      time.Time
	director *receiver
	agent    *Node
}

func newPair(t *testing.T, a *fleet.Authority) *pair {
	t.Helper()
	p := &pair{t: t, now: start}
	clock := func() time.Time { return p.now }
	o := optionsFor(t, a, fleet.RoleDirector, "d1")
	o.Now = clock
	p.director = newNode(t, o).newReceiver()
	o = optionsFor(t, a, fleet.RoleRegion, "eu")
	o.Now = clock
	p.agent = newNode(t, o)
	return p
}

func (p *pair) publish(draining bool) {
	p.t.Helper()
	if err := p.agent.PublishStatus(core.Status{Region: "eu", Endpoints: p.agent.cert().Grant.Endpoints, Draining: draining}); err != nil {
		p.t.Fatal(err)
	}
}

// probe performs one status probe.
func (p *pair) probe(above *challenge.Mark) (behind *challenge.Mark) {
	p.t.Helper()
	account, err := p.agent.Account(above)
	if err != nil {
		p.t.Fatal(err)
	}
	behind = p.director.Hear(p.agent.cert(), account, p.now)
	p.director.handleMessage(<-p.director.inbox)
	return behind
}

// stored returns the age and drain state of the director's copy of the status.
func (p *pair) stored() (age time.Duration, draining bool) {
	p.t.Helper()
	reports := p.director.Snapshot().Reports
	if len(reports) != 1 {
		p.t.Fatalf("%d statuses", len(reports))
	}
	return reports[0].Age(p.now), reports[0].Status.Draining
}

// A probed status is fresh as long as the agent keeps updating it.
func TestProbedStatusIsFresh(t *testing.T) {
	p := newPair(t, testFleet(t))
	for _, draining := range []bool{false, true, false} {
		p.now = p.now.Add(time.Minute)
		p.publish(draining)
		p.probe(nil)
		if age, drains := p.stored(); age != 0 || drains != draining {
			t.Errorf("%v old, drained is %v", age, drains)
		}
	}
	for _, hangs := range []time.Duration{maxStatusAge, time.Minute} {
		p.now = p.now.Add(hangs)
		p.probe(nil)
	}
	if age, _ := p.stored(); age != time.Minute {
		t.Errorf("the status of an agent that hangs for a minute is %v old", age)
	}
}

// A status that arrives by probe and then by gossip counts as directly received. Replaying it
// later does not refresh that time.
func TestProbedStatusArrivesBeforeGossip(t *testing.T) {
	p := newPair(t, testFleet(t))
	p.publish(false)
	p.probe(nil)
	result := func() time.Time { return p.director.Snapshot().Reports[0].Said }
	if at := result(); !at.IsZero() {
		t.Fatalf("direct receipt at %v, but the agent was only probed", at)
	}
	answered := p.now
	status := inbound{message: message(typeEnvelope, p.agent.store.raw(statusKey("eu")))}
	for _, after := range []time.Duration{100 * time.Millisecond, time.Minute} {
		p.now = answered.Add(after)
		status.at = p.now
		p.director.handleMessage(status)
		if at := result(); !at.Equal(answered) {
			t.Errorf("after %v, direct receipt at %v, want %v", after, at, answered)
		}
	}
}

// Statuses from before the last probe cannot be replayed, even ones the director missed.
func TestReplayedStatusesAreRejected(t *testing.T) {
	p := newPair(t, testFleet(t))
	p.publish(false)
	if _, err := p.agent.Account(nil); err != nil { // never delivered to the director
		t.Fatal(err)
	}
	missed := p.agent.store.raw(statusKey("eu"))
	p.now = p.now.Add(time.Second)
	p.publish(true)
	p.probe(nil)
	p.now = p.now.Add(time.Minute) // the region is dead
	p.director.handleMessage(inbound{message: message(typeEnvelope, missed), at: p.now})
	if age, draining := p.stored(); age != time.Minute || !draining {
		t.Errorf("a recording makes the status %v old, drained is %v", age, draining)
	}
}

// A partitioned agent recovers its lost epoch from a status probe.
func TestProbeRestoresLostEpoch(t *testing.T) {
	a := testFleet(t)
	p := newPair(t, a)
	before := newStatuses(t, a, "eu") // epoch 9
	p.director.mergeState(inbound{message: before.state, at: start})
	p.now = start.Add(time.Hour)
	p.publish(true)
	behind := p.probe(nil)
	if behind == nil || *behind != (challenge.Mark{Agent: "eu", Epoch: 9, Version: 1}) {
		t.Fatalf("unexpected mark %v", behind)
	}
	if age, draining := p.stored(); age < time.Hour || draining {
		t.Errorf("accepted a record from an old epoch: %v old, drained %v", age, draining)
	}
	if got := testutil.ToFloat64(p.director.metrics.refused.WithLabelValues(string(trust.Replayed))); got != 1 {
		t.Errorf("%v records were refused", got)
	}
	if behind = p.probe(&challenge.Mark{Agent: "eu/other", Epoch: 99}); behind == nil {
		t.Error("adopted another agent's epoch")
	}
	if behind = p.probe(behind); behind != nil {
		t.Errorf("still behind %v", behind)
	}
	if age, draining := p.stored(); age != 0 || !draining {
		t.Errorf("%v old, drained is %v", age, draining)
	}
}

// Statuses of other regions in a probe response are ignored.
func TestProbeIgnoresOtherRegions(t *testing.T) {
	a := testFleet(t)
	p := newPair(t, a)
	us, err := wire.DecodeState(newStatuses(t, a, "us").state)
	if err != nil {
		t.Fatal(err)
	}
	p.director.Hear(p.agent.cert(), us, p.now)
	p.director.handleMessage(<-p.director.inbox)
	if n := len(p.director.Snapshot().Reports); n != 0 {
		t.Errorf("%d statuses by hearsay", n)
	}
}

// A relayed status is never fresh, whatever age the relay claims.
func TestRelayedStatusIsNeverFresh(t *testing.T) {
	a := testFleet(t)
	all := newStatuses(t, a, "eu")
	held, err := wire.DecodeState(all.state)
	if err != nil {
		t.Fatal(err)
	}
	alone := encodeRelayed(held.GetHeld()[0].GetEnvelope(), 0)
	for name, hear := range map[string]func(*receiver){
		"by push/pull": func(i *receiver) { i.mergeState(inbound{message: all.whole, at: start}) },
		"passed on": func(i *receiver) {
			i.mergeState(inbound{message: certs(t, all.state), at: start})
			i.handleMessage(inbound{message: alone, at: start})
		},
		"remembered": func(i *receiver) { i.restore(directorWithStatuses(t, a, all).Memory()) },
	} {
		p := newPair(t, a)
		hear(p.director)
		if age, _ := p.stored(); age != core.SecondHand {
			t.Errorf("%s: %v old", name, age)
		}
	}
}

// Without gossip, a probe delivers the roster that it asks for.
func TestProbeDeliversRoster(t *testing.T) {
	p := newPair(t, testFleet(t))
	r, err := roster.New([]roster.Group{{Leader: "llama", Followers: []roster.Follower{{Name: "sql"}}}})
	if err != nil {
		t.Fatal(err)
	}
	status := core.Status{Region: "eu", Endpoints: p.agent.cert().Grant.Endpoints, Roster: r.ID}
	if err := errors.Join(p.agent.PublishRoster(r.Encoded), p.agent.PublishStatus(status)); err != nil {
		t.Fatal(err)
	}
	roots := p.director.opts.Roots
	for _, id := range []core.RosterID{{}, r.ID} {
		question, token := challenge.Question{Region: "eu", Roster: id}.Sign(p.director.Identity())
		answer, err := challenge.NewRespondent("eu", roots).Respond(token, p.agent, p.now)
		if err != nil {
			t.Fatal(err)
		}
		by, account, err := question.Open(answer, fleet.NewTokenVerifier(roots), p.now)
		if err != nil {
			t.Fatal(err)
		}
		p.director.Hear(by, account, p.now)
		p.director.handleMessage(<-p.director.inbox)
		if got, want := p.director.Followers().Knows("sql"), id == r.ID; got != want {
			t.Errorf("the director knows the follower: %t, want %t", got, want)
		}
	}
}
