package main

import (
	"net/netip"
	"slices"
	"time"
)

// This file has the steps of a lifecycle that add, stop, separate and lose machines.

// maxYears bounds the renewals in a lifecycle.
const maxYears = 8

// startMembers starts the members that are stopped.
func (l *lifecycle) startMembers() {
	stopped := slices.DeleteFunc(slices.Clone(l.members), func(m *testMachine) bool { return m.daemon != nil })
	for _, m := range stopped {
		l.confirmOnStart(m) // machines that start together owe each other nothing yet
	}
	for _, m := range stopped {
		l.start(m)
	}
	l.settle()
	if slices.ContainsFunc(l.members, func(m *testMachine) bool { return !m.hasState }) {
		l.seen["wait for state"]++
		l.observe(12 * time.Second) // longer than any timeout after which a member could give up
	}
}

// seedMachines records that invitations have brought a version of the keys to machines.
func seedMachines(version int, machines ...*testMachine) {
	for _, m := range machines {
		m.hasState, m.confirmed = true, version
	}
}

// grow turns the running rhumb serve into the first member of a fleet.
func (l *lifecycle) grow() {
	l.found(l.machines[:1+l.random.IntN(len(l.machines))])
}

func (l *lifecycle) found(founders []*testMachine) {
	line := "init --invite --cert-expires 365d --zone inference.test"
	for _, m := range founders {
		line += m.initFlags()
	}
	l.admit(line, founders...)
	l.checkGateways()
	l.stop(l.first())
	l.members, l.founded, l.backups = founders, time.Now(), nil
	seedMachines(l.latest(), founders...)
	l.startMembers()
}

// mayStartEmpty reports whether m may start without state. docs/keys.md warns that a director which reaches no member
// with changes takes the fleet for new if it has no other director as its seed.
func (l *lifecycle) mayStartEmpty(m *testMachine) bool {
	hasSeed := slices.ContainsFunc(l.members, func(other *testMachine) bool { return other != m && other.director != "" })
	return m.director == "" || l.isolated == nil || hasSeed
}

func (l *lifecycle) canJoin() bool {
	hasRoom := l.isFleet() && len(l.members) < len(l.machines)
	return hasRoom && l.mayStartEmpty(l.machines[len(l.members)])
}

// join adds a machine. The others join again if they have to learn of its director.
func (l *lifecycle) join() {
	m, others := l.machines[len(l.members)], l.members
	l.admit("init --invite"+m.initFlags(), m)
	if m.director != "" {
		l.admit("invite "+regionsOf(others), others...)
		l.startMembers()
	}
	l.members = l.machines[:len(others)+1]
	l.startMembers()
}

// wipeable returns the members whose changes all others have too, so that the loss of their disk excuses nothing.
func (l *lifecycle) wipeable() []*testMachine {
	return slices.DeleteFunc(slices.Clone(l.members), func(m *testMachine) bool {
		lacksItsChanges := func(other *testMachine) bool { return !other.hasState || other.confirmed < m.confirmed }
		return !l.isFleet() || !l.mayStartEmpty(m) || slices.ContainsFunc(l.members, lacksItsChanges)
	})
}

// wipe replaces the disk of a member. The directory of rhumb init is kept elsewhere.
func (l *lifecycle) wipe() {
	m := pickOne(l, l.wipeable())
	if slices.Contains(l.wipeable(), l.isolated) && l.oneIn(2) {
		m = l.isolated
	}
	l.loseDisks(m)
	if m == l.first() {
		l.mustRun(m, "init") // stores the operator's context again
	}
	l.admit("invite "+m.region, m)
	if len(l.members) == 1 {
		seedMachines(l.latest(), m)
	}
	l.startMembers()
}

// partition isolates another machine, or ends the partition.
func (l *lifecycle) partition() {
	m := pickOne(l, l.members)
	if m == l.isolated {
		m = nil
	}
	l.isolate(m)
}

func (l *lifecycle) heal() { l.isolate(nil) }

func (l *lifecycle) isolate(m *testMachine) {
	if l.isolated = m; m == nil {
		l.note("  all are connected")
		l.network.isolate(netip.Addr{})
		return
	}
	l.note("  %s is isolated", m.region)
	l.network.isolate(m.addr)
}

// restart stops a member, usually changes a key meanwhile, and starts it.
func (l *lifecycle) restart() {
	l.stop(pickOne(l, l.members))
	if len(l.keys()) > 0 && !l.oneIn(4) {
		l.operation = "change during a restart"
		pickOne(l, []func(){l.create, l.limit, l.rotate, l.revoke})()
		l.settle()
	}
	l.startMembers()
}

// advanceYear stops all machines until their certificates and the operator's have expired, and renews those.
func (l *lifecycle) advanceYear() {
	l.stop(l.members...)
	l.years++
	<-time.After(366 * 24 * time.Hour)
	if l.isFleet() {
		l.admit("invite "+regionsOf(l.members), l.members...)
	}
	l.startMembers()
}
