package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

var (
	lifecycleSeeds = flag.Uint64("lifecycle.seeds", 0, "run TestKeyLifecycle with this `number` of seeds in place of the default ones")
	lifecycleFirst = flag.Uint64("lifecycle.first", 1, "first `seed` for -lifecycle.seeds")
)

// defaultLifecycleSeeds together reach every operation and every one of lifecycleSituations.
var defaultLifecycleSeeds = []uint64{18, 25}

const (
	stepsBeforeGrowth = 6
	stepsAfterGrowth  = 30
)

// lifecycleSituations must occur, or else the invariants would hold for want of a test.
var lifecycleSituations = []string{
	"OK", "Unauthorized", "refused command", "change during a restart", "change that misses a gateway", "wait for state",
	"catch-up beside a director",
}

// TestKeyLifecycle takes one machine from rhumb serve to a fleet of up to three through random steps. After and during
// each, it checks that no ready gateway serves a revoked token or refuses a valid one, and that the commands' reports
// are true. lifecycle_model_test.go defines these terms.
//
// Every action is a real command line, and the daemons are those of rhumb serve and rhumb run, on real files. Only the
// clock, the network and the inference servers are simulated. The steps depend on the seed alone. For more seeds:
//
//	go test ./cmd/rhumb -run TestKeyLifecycle -lifecycle.seeds 100 -timeout 30m
func TestKeyLifecycle(t *testing.T) {
	prepareLifecycles(t)
	seeds := defaultLifecycleSeeds
	if testing.Short() || virtualtime.Raced { // the detector makes a seed five times as slow
		seeds = seeds[:1]
	}
	if *lifecycleSeeds > 0 {
		seeds = nil
		for i := range *lifecycleSeeds {
			seeds = append(seeds, *lifecycleFirst+i)
		}
	}
	seen, completed := map[string]int{}, 0
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				l := newLifecycle(t, seed)
				l.live()
				t.Log(l.seen)
				maps.Copy(seen, l.seen)
				completed++
			})
		})
	}
	if *lifecycleSeeds > 0 || completed < len(defaultLifecycleSeeds) {
		return
	}
	operations := mapSlice(new(lifecycle).operations(), func(o lifecycleOperation) string { return o.name })
	for _, name := range slices.Concat(operations, lifecycleSituations) {
		if seen[name] == 0 {
			t.Errorf("%q occurs with none of the default seeds; choose others", name)
		}
	}
}

func prepareLifecycles(t *testing.T) {
	// The runtime's signal goroutines must start outside a bubble, and no signal may reach a channel of a bubble later.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	t.Cleanup(func() { signal.Reset(syscall.SIGPIPE) })
	t.Setenv("RHUMB_AGENT_LINGER", "0s")
}

// lifecycle is the run of one seed.
type lifecycle struct {
	t         *testing.T
	random    *rand.Rand
	network   *virtualNetwork
	processes sync.WaitGroup
	machines  []*testMachine // the operator works on the first

	members  []*testMachine // the machines in use
	isolated *testMachine
	founded  time.Time // zero until the fleet exists
	years    int
	versions []keysVersion
	tokens   []issuedToken
	backups  []modelBackup
	serial   int // makes limits and file names unique

	step, operation string
	journal         []string
	seen            map[string]int // counts operations and situations
}

func newLifecycle(t *testing.T, seed uint64) *lifecycle {
	dir := t.TempDir()
	t.Chdir(dir)
	l := &lifecycle{t: t, random: rand.New(rand.NewPCG(seed, 0)), network: newVirtualNetwork(t), versions: []keysVersion{{}}, seen: map[string]int{}}
	l.machines = []*testMachine{
		{region: "us", director: "ns1", location: "aws/us-east-1", addr: netip.MustParseAddr("192.0.2.10")},
		{region: "eu", director: pickOne(l, []string{"ns2", ""}), location: "aws/eu-west-1", addr: netip.MustParseAddr("198.51.100.10")},
		{region: "jp", director: pickOne(l, []string{"ns3", ""}), location: "aws/ap-northeast-1", addr: netip.MustParseAddr("203.0.113.10")},
	}
	l.members = l.machines[:1]
	for _, m := range l.machines {
		m.home = filepath.Join(dir, m.region)
		l.serveEngine(m)
	}
	t.Cleanup(func() {
		if t.Failed() {
			l.explain(seed)
		}
		l.processes.Wait() // the test's context has ended
		for _, m := range l.machines {
			l.network.release(m.addr)
		}
		<-time.After(time.Minute) // the goroutines of memberlist cannot be joined
	})
	return l
}

// explain logs the end of each daemon's output, and the steps so far.
func (l *lifecycle) explain(seed uint64) {
	for _, m := range l.running() {
		lines := strings.Split(m.daemon.output.String(), "\n")
		l.t.Logf("output of %s:\n%s", m.region, strings.Join(lines[max(0, len(lines)-40):], "\n"))
	}
	l.t.Logf("repeat with -lifecycle.first %d -lifecycle.seeds 1:\n%s", seed, strings.Join(l.journal, "\n"))
}

// lifecycleOperation is a kind of step.
type lifecycleOperation struct {
	name     string
	weight   int
	possible func() bool
	do       func()
	// mayBeRefused is set if the step counts itself, and only when its command succeeds.
	mayBeRefused bool
}

func (l *lifecycle) operations() []lifecycleOperation {
	always := func() bool { return true }
	return []lifecycleOperation{
		{"grow", 0, always, l.grow, false},
		{"create", 4, always, l.create, true},
		{"limit", 2, always, l.limit, true},
		{"rotate", 3, always, l.rotate, true},
		{"revoke", 3, func() bool { return len(l.keys()) > 0 }, l.revoke, true},
		{"import", 2, l.isFleet, l.importFile, true},
		{"join", 4, l.canJoin, l.join, false},
		{"wipe", 3, func() bool { return len(l.wipeable()) > 0 }, l.wipe, false},
		{"partition", 4, func() bool { return len(l.members) > 1 }, l.partition, false},
		{"heal", 2, func() bool { return l.isolated != nil }, l.heal, false},
		{"restart", 4, always, l.restart, false},
		{"advance a year", 1, func() bool { return l.years < maxYears }, l.advanceYear, false},
		{"back up", 2, l.canBackUp, l.backUp, false},
		{"restore over running machines", 1, func() bool { return l.hasBackup() && l.canChange() }, l.restoreOverRunning, false},
		{"restore from nothing", 1, l.hasBackup, l.restoreFromNothing, false},
		{"restore with the directory", 1, func() bool { return l.hasBackup() && l.isFleet() }, l.restoreWithDirectory, false},
		{"restore beside a survivor", 2, l.canRestoreBesideSurvivor, l.restoreBesideSurvivor, false},
		{"restore away from a survivor", 2, l.canRestoreAwayFromSurvivor, l.restoreAwayFromSurvivor, false},
	}
}

func (l *lifecycle) live() {
	seedMachines(0, l.first())
	l.startMembers()
	for i := range stepsBeforeGrowth + 1 + stepsAfterGrowth {
		o := l.operations()[0] // grow
		if i != stepsBeforeGrowth {
			o = l.pickOperation()
		}
		l.step, l.operation = fmt.Sprint("step ", i+1), o.name
		l.note("%s at %s: %s", l.step, time.Now().UTC().Format(time.DateTime), o.name)
		o.do()
		l.settle()
		if !o.mayBeRefused {
			l.seen[o.name]++
		}
	}
	l.note("the end")
	l.heal()
	l.settle()
}

func (l *lifecycle) pickOperation() lifecycleOperation {
	var weighted []lifecycleOperation
	for _, o := range l.operations() {
		if o.possible() {
			weighted = append(weighted, slices.Repeat([]lifecycleOperation{o}, o.weight)...)
		}
	}
	return pickOne(l, weighted)
}

func pickOne[T any](l *lifecycle, from []T) T { return from[l.random.IntN(len(from))] }

func (l *lifecycle) oneIn(n int) bool { return l.random.IntN(n) == 0 }

func (l *lifecycle) first() *testMachine { return l.machines[0] }

func (l *lifecycle) isFleet() bool { return !l.founded.IsZero() }

func (l *lifecycle) note(format string, args ...any) {
	l.journal = append(l.journal, fmt.Sprintf(format, args...))
}
