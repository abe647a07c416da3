package main

import (
	"maps"
	"net/http"
	"slices"
	"time"
)

// This file is the model of a lifecycle: what the gateways must do after the commands so far.
//
// Each change that a command reports as stored makes a new version of the keys. In a version, a token is valid if it is
// a key's current one, or its previous one within the grace period. Every other token is revoked.
//
// A version is confirmed for a gateway, which may then never judge by an older one, when:
//
//   - the command reports that this gateway has applied it, or went through this machine;
//   - the gateway starts, or lacks state, and every director that it reaches on other machines has it; or
//   - the gateway reaches a director that has it, and they agree, which may take at most catchUpTime.
//
// A ready gateway must treat each token as some version from the confirmed one on does. Without a partition or a stopped
// machine, that is exactly the latest. Only a gateway that the command did not name as having applied a change may lag,
// and only while it is cut off. A gateway without state that reaches nobody is held to the latest version, so it must
// not be ready unless its files alone are right.
//
// One event takes versions back: the loss of every machine and of the directory of rhumb init. As docs/production.md says,
// the restore then knows only what its backup does. That version becomes the latest, so later tokens must be refused.

const (
	// catchUpTime is the virtual time in which connected machines must agree and be ready.
	catchUpTime = time.Minute
	// Until they do, the gateways are checked at intervals that grow from minCheckInterval to maxCheckInterval.
	minCheckInterval = 50 * time.Millisecond
	maxCheckInterval = 500 * time.Millisecond
)

// modelKey is a key that is not revoked.
type modelKey struct {
	token    string
	limit    string // requests per minute; each change has its own, so a response shows which one is in effect
	previous string
	graceEnd time.Time
}

// keysVersion holds the keys by ID.
type keysVersion map[string]modelKey

// issuedToken is a token that a command has printed.
type issuedToken struct {
	token, id, step string
}

// tokenVerdict is how a gateway responds to a token.
type tokenVerdict struct {
	status int
	limit  string
}

func (v keysVersion) verdict(t issuedToken) tokenVerdict {
	k := v[t.id]
	inGrace := t.token == k.previous && time.Now().Before(k.graceEnd)
	if t.token == k.token || inGrace {
		return tokenVerdict{http.StatusOK, k.limit}
	}
	return tokenVerdict{status: http.StatusUnauthorized}
}

func (l *lifecycle) latest() int { return len(l.versions) - 1 }

func (l *lifecycle) keys() keysVersion { return l.versions[l.latest()] }

// addVersion records a change to one key. A key without a token is revoked.
func (l *lifecycle) addVersion(id string, k modelKey) {
	next := maps.Clone(l.keys())
	next[id] = k
	if k.token == "" {
		delete(next, id)
	}
	l.versions = append(l.versions, next)
}

// peersOf returns the other running machines with state from which m can get changes.
func (l *lifecycle) peersOf(m *testMachine) []*testMachine {
	recoversFromAgents := m.director != "" && !m.hasState
	return slices.DeleteFunc(slices.Clone(l.members), func(peer *testMachine) bool {
		isReachable := peer != m && peer != l.isolated && m != l.isolated
		isSource := peer.director != "" || recoversFromAgents
		return !isReachable || !isSource || peer.daemon == nil || !peer.hasState
	})
}

func confirmedOf(machines []*testMachine) []int {
	return mapSlice(machines, func(m *testMachine) int { return m.confirmed })
}

// confirmOnStart sets the version that a machine must have before it becomes ready.
func (l *lifecycle) confirmOnStart(m *testMachine) {
	peers := confirmedOf(l.peersOf(m))
	switch {
	case len(peers) > 0 && m.hasState:
		if m.director != "" && m.confirmed < slices.Min(peers) {
			l.seen["catch-up beside a director"]++
		}
		m.confirmed = max(m.confirmed, slices.Min(peers))
	case len(peers) > 0:
		m.confirmed = slices.Min(peers)
	case !m.hasState:
		m.confirmed = l.latest()
	}
}

func (l *lifecycle) running() []*testMachine {
	return slices.DeleteFunc(slices.Clone(l.members), func(m *testMachine) bool { return m.daemon == nil })
}

// settle checks the gateways continually until the machines that reach each other agree, which confirms what they have exchanged.
func (l *lifecycle) settle() {
	for _, m := range l.running() {
		if !m.hasState {
			l.confirmOnStart(m)
		}
	}
	for began := time.Now(); ; {
		l.checkGateways()
		lagging := slices.DeleteFunc(l.running(), l.hasCaughtUp)
		if len(lagging) == 0 {
			break
		}
		waited := time.Since(began)
		if waited > catchUpTime {
			l.t.Fatalf("not ready with the changes of their peers after %v: %s", catchUpTime, regionsOf(lagging))
		}
		<-time.After(min(max(waited/2, minCheckInterval), maxCheckInterval))
	}
	before := confirmedOf(l.members)
	for range l.members { // a change can pass through each of them
		for _, m := range l.running() {
			if peers := l.peersOf(m); len(peers) > 0 {
				m.confirmed = max(m.confirmed, slices.Max(confirmedOf(peers)))
				m.hasState = true
			}
		}
	}
	if !slices.Equal(before, confirmedOf(l.members)) {
		l.checkGateways()
	}
}

// hasCaughtUp reports whether m's daemons are ready and hold what its peers do, or m has to wait for a peer.
func (l *lifecycle) hasCaughtUp(m *testMachine) bool {
	peers := l.peersOf(m)
	if !m.hasState && len(peers) == 0 {
		return true
	}
	admins := l.adminURLs(m)
	if !l.isReady(m, admins[0]) {
		return false
	}
	if !l.isFleet() {
		return true
	}
	digests := mapSlice(admins, func(admin string) string { return l.changesDigest(m, admin) })
	for _, peer := range peers {
		if peer.confirmed >= m.confirmed {
			digests = append(digests, l.changesDigest(peer, directorAdmin))
		}
	}
	return len(slices.Compact(digests)) == 1
}

// observe checks the gateways for a while, although none is expected to change.
func (l *lifecycle) observe(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		<-time.After(2 * time.Second)
		l.checkGateways()
	}
}

// checkGateways tries every token that was ever issued at every ready gateway.
func (l *lifecycle) checkGateways() {
	for _, m := range l.running() {
		if l.isReady(m, l.adminURLs(m)[0]) {
			l.checkGateway(m)
		}
	}
}

func (l *lifecycle) checkGateway(m *testMachine) {
	client := l.clientOn(m)
	defer client.CloseIdleConnections()
	for _, t := range l.tokens {
		allowed := mapSlice(l.versions[m.confirmed:], func(v keysVersion) tokenVerdict { return v.verdict(t) })
		got := l.tryToken(client, t.token)
		if !slices.Contains(allowed, got) {
			l.t.Fatalf("%s is ready, and responds to the token of %s from %s with %+v; want one of %+v", m.region, t.id, t.step, got, slices.Compact(allowed))
		}
		l.seen[http.StatusText(got.status)]++
	}
}
