package node

import (
	"flag"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

var whole = flag.Bool("whole", false, "cut directors off in every way for every time")

// TestCuts checks that each side of a partition stays stable, and that five seconds after healing all directors
// agree on statuses, plans and overrides. A drain wins over a concurrent removal.
func TestCuts(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	for _, how := range []struct {
		name   string
		oneWay bool
		sides  [][]string
	}{
		{"both ways", false, [][]string{{"ns1", "eu-west"}}},
		{"one way", true, [][]string{{"ns1", "eu-west"}}},
		{"three sides", false, [][]string{{"ns1", "eu-west"}, {"ns2", "us-east"}}},
	} {
		for _, long := range []time.Duration{10 * time.Second, 30 * time.Second, 90 * time.Second, 10 * time.Minute} {
			if !*whole && (len(how.sides) < 2 || long > 10*time.Second) {
				continue // planning takes long under the race detector
			}
			t.Run(fmt.Sprintf("%s for %v", how.name, long), func(t *testing.T) {
				inHalves(t, func(h *halves) {
					c := newPartitionedFleet(h)
					advanceTime(15 * time.Second)
					c.drains(c.directors[0])
					advanceTime(time.Second)
					c.checkAgreement("before all")
					h.cut(how.oneWay, how.sides...)
					advanceTime(3 * time.Second)
					c.undrains(c.directors[2])
					advanceTime(100 * time.Millisecond)
					c.drains(c.directors[0]) // unaware of the other side's change
					for range (long - 3*time.Second) / (250 * time.Millisecond) {
						advanceTime(250 * time.Millisecond)
						c.checkReady()
					}
					h.split()
					advanceTime(5 * time.Second)
					for range 20 {
						c.checkAgreement("5 s after the heal")
						advanceTime(250 * time.Millisecond)
					}
				})
			})
		}
	}
}

// partitionedFleet are three directors with three regions, and two operators.
type partitionedFleet struct {
	*halves
	directors  []*Node
	alice, bob *fleet.Identity
}

func newPartitionedFleet(h *halves) *partitionedFleet {
	h.t.Helper()
	c := &partitionedFleet{halves: h}
	for _, name := range []string{"ns1", "ns2", "ns3"} {
		c.directors = append(c.directors, h.director(name))
	}
	h.region("eu-west", dublin, map[core.ModelName]uint64{"llama": 100})
	h.region("us-east", virginia, map[core.ModelName]uint64{"llama": 80, "mistral": 20})
	h.region("ap-northeast", tokyo, map[core.ModelName]uint64{"llama": 50})
	for name, id := range map[string]**fleet.Identity{"alice": &c.alice, "bob": &c.bob} {
		var err error
		if *id, err = h.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: name}, time.Now()); err != nil {
			h.t.Fatal(err)
		}
	}
	return c
}

// elsewhere is an unknown region, so draining it changes no health state.
const elsewhere = "sa-east"

func (c *partitionedFleet) drains(to *Node) { c.publish(c.alice, to, false) }

func (c *partitionedFleet) undrains(to *Node) { c.publish(c.bob, to, true) }

func (c *partitionedFleet) publish(by *fleet.Identity, to *Node, lifts bool) {
	c.t.Helper()
	standing := override.Stand(to.gossip.Overrides(), time.Now())
	o, _ := standing.Answer(override.Override{Do: override.Drain, Region: elsewhere, Lifts: lifts, Reason: "a test"}, time.Now())
	if !lifts {
		o.Expires = time.Now().Add(time.Hour)
	}
	word, err := trust.SignOverride(by, o)
	if err != nil {
		c.t.Fatal(err)
	}
	if _, err := to.gossip.Submit(by.Cert.DER, word, func(*override.Override) error { return nil }); err != nil {
		c.t.Fatal(err)
	}
}

// checkReady checks that each director sees the regions on its side as ready.
func (c *partitionedFleet) checkReady() {
	c.t.Helper()
	for _, d := range c.directors {
		for _, v := range d.loop.state.Load().control.Verdicts {
			if c.sides[d.loop.set.name] == c.sides[string(v.Region)] && v.State != director.Ready {
				c.t.Fatalf("%s finds %s %v, which is on its side: %s", d.loop.set.name, v.Region, v.State, v.Reason)
			}
		}
	}
}

// checkAgreement checks that all directors have the same state and plan.
func (c *partitionedFleet) checkAgreement(when string) {
	c.t.Helper()
	first := c.directors[0]
	for _, d := range c.directors {
		if standing := override.Stand(d.gossip.Overrides(), time.Now()); standing.Drained(elsewhere) == nil || !reflect.DeepEqual(d.gossip.Overrides(), first.gossip.Overrides()) {
			c.t.Errorf("%s %s holds %+v", when, d.loop.set.name, d.gossip.Overrides())
		}
		reports := d.gossip.Snapshot().Reports
		if len(reports) != 3 || slices.ContainsFunc(reports, func(r core.Report) bool { return r.Age(time.Now()) > time.Second }) {
			c.t.Errorf("%s %s knows %+v", when, d.loop.set.name, reports)
		}
		if slices.ContainsFunc(d.gossip.Members(), func(m gossip.Member) bool { return m.State != gossip.MemberAlive }) {
			c.t.Errorf("%s %s sees %+v", when, d.loop.set.name, d.gossip.Members())
		}
		a, b := first.loop.state.Load(), d.loop.state.Load()
		if a.table.Hash != b.table.Hash || !reflect.DeepEqual(a.control.Common, b.control.Common) {
			c.t.Errorf("%s %s plans %016x and follows %v; %s %016x and %v", when, first.loop.set.name, a.table.Hash, a.control.Common,
				d.loop.set.name, b.table.Hash, b.control.Common)
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
}
