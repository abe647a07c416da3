package gossip

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// pair is a director that hears nothing by gossip, and an agent that it asks.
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
	o := of(t, a, fleet.RoleDirector, "d1")
	o.Now = clock
	p.director = newNode(t, o).newReceiver()
	o = of(t, a, fleet.RoleRegion, "eu")
	o.Now = clock
	p.agent = newNode(t, o)
	return p
}

func (p *pair) publish(draining bool) {
	p.t.Helper()
	if err := p.agent.PublishStatus(regions.Status{Region: "eu", Endpoints: p.agent.cert().Grant.Endpoints, Draining: draining}); err != nil {
		p.t.Fatal(err)
	}
}

// ask has the director take what the agent says when asked.
func (p *pair) ask(above *challenge.Mark) (behind *challenge.Mark) {
	p.t.Helper()
	account, err := p.agent.Account(above)
	if err != nil {
		p.t.Fatal(err)
	}
	behind = p.director.Hear(p.agent.cert(), account, p.now)
	p.director.handleMessage(<-p.director.inbox)
	return behind
}

// heard is the age and the drain of what the director holds of the region.
func (p *pair) heard() (age time.Duration, draining bool) {
	p.t.Helper()
	reports := p.director.Snapshot().Reports
	if len(reports) != 1 {
		p.t.Fatalf("%d statuses", len(reports))
	}
	return reports[0].Age(p.now), reports[0].Status.Draining
}

// TestAskedStatusIsFresh for as long as the agent renews it.
func TestAskedStatusIsFresh(t *testing.T) {
	p := newPair(t, testFleet(t))
	for _, draining := range []bool{false, true, false} {
		p.now = p.now.Add(time.Minute)
		p.publish(draining)
		p.ask(nil)
		if age, drains := p.heard(); age != 0 || drains != draining {
			t.Errorf("%v old, drained is %v", age, drains)
		}
	}
	for _, hangs := range []time.Duration{maxStatusAge, time.Minute} {
		p.now = p.now.Add(hangs)
		p.ask(nil)
	}
	if age, _ := p.heard(); age != time.Minute {
		t.Errorf("the status of an agent that hangs for a minute is %v old", age)
	}
}

// TestAnswersOvertakeGossip: a region that says by itself what it has just answered speaks
// unasked, and a recording of that does not when it is silent.
func TestAnswersOvertakeGossip(t *testing.T) {
	p := newPair(t, testFleet(t))
	p.publish(false)
	p.ask(nil)
	result := func() time.Time { return p.director.Snapshot().Reports[0].Said }
	if at := result(); !at.IsZero() {
		t.Fatalf("it spoke at %v, and was only asked", at)
	}
	answered := p.now
	status := inbound{message: message(typeEnvelope, p.agent.store.raw(statusKey("eu")))}
	for _, after := range []time.Duration{100 * time.Millisecond, time.Minute} {
		p.now = answered.Add(after)
		status.at = p.now
		p.director.handleMessage(status)
		if at := result(); !at.Equal(answered) {
			t.Errorf("after %v it spoke at %v, want %v", after, at, answered)
		}
	}
}

// TestRecordingsAreWorthless from before the last answer, those of statuses that the director
// has missed, too.
func TestRecordingsAreWorthless(t *testing.T) {
	p := newPair(t, testFleet(t))
	p.publish(false)
	if _, err := p.agent.Account(nil); err != nil { // which the director does not hear
		t.Fatal(err)
	}
	missed := p.agent.store.raw(statusKey("eu"))
	p.now = p.now.Add(time.Second)
	p.publish(true)
	p.ask(nil)
	p.now = p.now.Add(time.Minute) // the region is dead
	p.director.handleMessage(inbound{message: message(typeEnvelope, missed), at: p.now})
	if age, draining := p.heard(); age != time.Minute || !draining {
		t.Errorf("a recording makes the status %v old, drained is %v", age, draining)
	}
}

// TestAskedWithoutItsEpoch: an agent that is cut off and has forgotten its epoch learns it
// from who asks it.
func TestAskedWithoutItsEpoch(t *testing.T) {
	a := testFleet(t)
	p := newPair(t, a)
	before := newStatuses(t, a, "eu") // epoch 9
	p.director.mergeState(inbound{message: before.state, at: start})
	p.now = start.Add(time.Hour)
	p.publish(true)
	behind := p.ask(nil)
	if behind == nil || *behind != (challenge.Mark{Agent: "eu", Epoch: 9, Version: 1}) {
		t.Fatalf("it is behind %v", behind)
	}
	if age, draining := p.heard(); age < time.Hour || draining {
		t.Errorf("a record of an old epoch is believed: %v old, drained is %v", age, draining)
	}
	if got := testutil.ToFloat64(p.director.metrics.refused.WithLabelValues(string(trust.Replayed))); got != 1 {
		t.Errorf("%v records were refused", got)
	}
	if behind = p.ask(&challenge.Mark{Agent: "eu/other", Epoch: 99}); behind == nil {
		t.Error("it goes above another agent's epoch")
	}
	if behind = p.ask(behind); behind != nil {
		t.Errorf("still behind %v", behind)
	}
	if age, draining := p.heard(); age != 0 || !draining {
		t.Errorf("%v old, drained is %v", age, draining)
	}
}

// TestNobodyAnswersForOthers: of another region an account says nothing that counts.
func TestNobodyAnswersForOthers(t *testing.T) {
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

// TestSecondHandIsNeverFresh: who was asked for a region's last word may say any age of it.
func TestSecondHandIsNeverFresh(t *testing.T) {
	a := testFleet(t)
	all := newStatuses(t, a, "eu")
	held, err := wire.DecodeState(all.state)
	if err != nil {
		t.Fatal(err)
	}
	alone, err := encodeRelayed(held.GetHeld()[0].GetEnvelope(), 0)
	if err != nil {
		t.Fatal(err)
	}
	for name, hear := range map[string]func(*receiver){
		"by push/pull": func(i *receiver) { i.mergeState(inbound{message: all.whole, at: start}) },
		"passed on": func(i *receiver) {
			i.mergeState(inbound{message: certs(t, all.state), at: start})
			i.handleMessage(inbound{message: alone, at: start})
		},
		"remembered": func(i *receiver) { i.restore(heardAll(t, a, all).Memory()) },
	} {
		p := newPair(t, a)
		hear(p.director)
		if age, _ := p.heard(); age != regions.SecondHand {
			t.Errorf("%s: %v old", name, age)
		}
	}
}
