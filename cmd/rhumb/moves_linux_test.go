package main

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

var (
	movesSeeds = flag.Uint64("moves.seeds", 0, "run TestMovesLoseNothing with this `number` of seeds in place of the default ones")
	movesFirst = flag.Uint64("moves.first", 1, "first `seed` for -moves.seeds")
)

// defaultMovesSeeds together reach every one of requiredMoves. An odd seed begins with the state of release 0.9.0.
var defaultMovesSeeds = []uint64{7, 14}

var requiredMoves = []string{
	"upgrade", "grow", "rebuild a member",
	"restart a gateway", "install a gateway", "uninstall a gateway", "restore a gateway",
	"restart a member", "install a member", "uninstall a member", "restore a member",
}

const (
	movesBeforeGrowth = 4
	movesAfterGrowth  = 5
	movesZone         = "inference.test"
)

// TestMovesLoseNothing applies a generated policy, and takes the installation through random moves. After each, rhumb export prints
// the same file, and the same requests and DNS queries get the same results.
//
// It runs on the machines of [TestKeyLifecycle], and knows the installation only by its commands and responses. For more seeds:
//
//	go test ./cmd/rhumb -run TestMovesLoseNothing -moves.seeds 100 -timeout 30m
func TestMovesLoseNothing(t *testing.T) {
	prepareLifecycles(t)
	released := absolute("testdata/moves/0.9.0")
	seeds := defaultMovesSeeds
	if testing.Short() || virtualtime.Raced {
		seeds = seeds[:1]
	}
	if *movesSeeds > 0 {
		seeds = nil
		for i := range *movesSeeds {
			seeds = append(seeds, *movesFirst+i)
		}
	}
	seen, completed := map[string]int{}, 0
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				m := newMover(t, seed)
				if seed%2 == 1 {
					m.upgrade(released)
				}
				m.live(seed)
				t.Log(m.seen)
				maps.Copy(seen, m.seen)
				completed++
			})
		})
	}
	if *movesSeeds > 0 || completed < len(defaultMovesSeeds) {
		return
	}
	for _, name := range requiredMoves {
		if seen[name] == 0 {
			t.Errorf("%q occurs with none of the default seeds; choose others", name)
		}
	}
}

// mover is the run of one seed.
type mover struct {
	*lifecycle
	serveLine string                        // how the operator starts the gateway
	services  map[*testMachine]*testService // the machines that run as a service
	clients   map[*testProcess]*http.Client

	secrets  map[string]string // by the key's ID
	exported string
	expected map[string]string // the result of each request and query
}

// The models of the first machine, which has the only pod of the one that its settings hide.
var (
	offeredModels = []string{"llama", "coder"}
	hiddenModel   = "private"
)

const (
	settingsFile = "etc/serve.yaml"
	// gatewaySettings and the flag --backend are the settings of the first machine.
	gatewaySettings = `agent:
  only_models: [llama, coder]
  models: [{name: llama, slots: 3}]
  routes: [{name: from-file, model: coder}]
  limits: {body: 2KiB}
`
)

func newMover(t *testing.T, seed uint64) *mover {
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("for this test, repeat with -moves.first %d -moves.seeds 1", seed)
		}
	})
	m := &mover{
		lifecycle: newLifecycle(t, seed), serveLine: "serve --require-keys --config " + settingsFile + " --backend " + modelsEngineURL,
		services: map[*testMachine]*testService{}, clients: map[*testProcess]*http.Client{},
		secrets: map[string]string{}, expected: map[string]string{},
	}
	m.serveModels(m.first(), append([]string{hiddenModel}, offeredModels...))
	for _, other := range m.machines[1:] {
		m.serveModels(other, offeredModels)
	}
	m.must(os.Mkdir("etc", 0o700))
	writeText(t, settingsFile, gatewaySettings)
	return m
}

func (m *mover) live(seed uint64) {
	m.launch()
	m.applyPolicy(generatePolicy(rand.New(rand.NewPCG(seed, 1)))) // a change to the generator does not change the moves
	for i := range movesBeforeGrowth + 1 + movesAfterGrowth {
		m.note("move %d", i+1)
		if i == movesBeforeGrowth {
			m.growFleet()
		} else {
			m.moveAny()
		}
		m.launch()
		m.expectSame()
	}
}

// moveAny makes a random move, which leaves the machines that it affects stopped.
func (m *mover) moveAny() {
	machine := pickOne(m.lifecycle, m.members)
	switch n := m.random.IntN(5); {
	case n == 0:
		m.count("restart")
		m.stop(machine)
	case n == 1:
		m.count("restore")
		m.backUpAndRestore()
	case n == 2 && m.isFleet():
		m.count("rebuild")
		m.rebuildMachine(machine)
	default:
		m.toggleService(machine)
	}
}

func (m *mover) count(move string) {
	if m.isFleet() {
		move += " a member"
	} else {
		move += " a gateway"
	}
	m.note("  %s", move)
	m.seen[move]++
}

// launch starts the machines that are stopped, as their operator or systemd would.
func (m *mover) launch() {
	for _, machine := range m.members {
		switch service := m.services[machine]; {
		case machine.daemon != nil:
		case m.isFleet():
			m.start(machine)
		case service != nil:
			machine.daemon = m.spawn(machine, "serve --require-keys=true --config "+service.Root+"/etc/rhumb/serve.yaml")
		default:
			machine.daemon = m.spawn(machine, m.serveLine)
		}
	}
	m.eventually("all machines are ready", func() bool {
		return !slices.ContainsFunc(m.members, func(machine *testMachine) bool {
			return slices.ContainsFunc(m.adminURLs(machine), func(admin string) bool { return !m.isReady(machine, admin) })
		})
	})
}

// eventually waits in virtual time.
func (m *mover) eventually(what string, holds func() bool) {
	m.t.Helper()
	for began := time.Now(); !holds(); <-time.After(time.Second + time.Since(began)/4) {
		if time.Since(began) > 5*time.Minute {
			m.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// growFleet makes the gateway the first machine of a fleet. Nobody repeats its settings.
func (m *mover) growFleet() {
	m.seen["grow"]++
	founders := m.machines[:2]
	line := "init --invite --zone " + movesZone
	for _, machine := range founders {
		line += machine.initFlags()
	}
	m.joinAll(line, founders...)
	m.stop(m.first())
	m.members, m.founded = founders, time.Now()
	if service := m.services[m.first()]; service != nil {
		service.install()
	}
	m.launch()
}

// joinAll runs a command that invites machines, and joins each. The first one must know its backend.
func (m *mover) joinAll(line string, machines ...*testMachine) {
	inviter := m.spawn(m.first(), line+" --advertise "+m.first().addr.String())
	for _, machine := range machines {
		join := "join " + m.awaitInvitation(inviter, machine)
		if machine != m.first() {
			join += " --backend " + modelsEngineURL
		}
		m.mustRun(machine, join)
	}
	m.mustEnd(inviter)
}

// lose deletes all that the machines have stored.
func (m *mover) lose(machines ...*testMachine) {
	m.loseDisks(machines...)
	for _, machine := range machines {
		if service := m.services[machine]; service != nil {
			m.remove(service.Root)
			m.remove(service.origin)
			machine.home = service.origin
			delete(m.services, machine)
		}
		if machine == m.first() {
			m.remove(home.DefaultFleetDir)
			m.remove(settingsFile)
		}
	}
}

// backUpAndRestore loses every machine, and keeps only a backup.
func (m *mover) backUpAndRestore() {
	m.mustRun(m.first(), "backup saved.zip")
	m.lose(m.members...)
	if m.isFleet() {
		m.joinAll("restore saved.zip", m.members...)
		return
	}
	r := m.mustRun(m.first(), "restore saved.zip")
	command := regexp.MustCompile(`run: rhumb (serve .*)`).FindStringSubmatch(r.stderr)
	if command == nil {
		m.t.Fatalf("the restore does not say how to start the gateway: %v", r)
	}
	m.serveLine = command[1]
}

// rebuildMachine loses one machine of a fleet, and lets it join again.
func (m *mover) rebuildMachine(machine *testMachine) {
	line := "invite " + machine.region
	if machine == m.first() {
		m.mustRun(machine, "backup saved.zip")
		line = "restore saved.zip " + machine.region
	}
	m.lose(machine)
	m.joinAll(line, machine)
}

// upgrade starts the gateway on the state directory that release 0.9.0 has left in dir. The other files there have what that
// release printed and responded.
func (m *mover) upgrade(dir string) {
	m.seen["upgrade"]++
	m.must(os.CopyFS(m.first().home, os.DirFS(dir+"/state")))
	m.launch()
	var before, after map[string]any
	m.decode(m.readText(dir+"/export.json"), &before)
	m.decode(m.mustRun(m.first(), "export -o json").stdout, &after)
	for list, want := range before {
		if got := after[list]; fmt.Sprint(got) != fmt.Sprint(want) {
			m.t.Errorf("after the upgrade, the %s are\n%v\nbut were\n%v", list, got, want)
		}
	}
	for line := range strings.Lines(m.readText(dir + "/responses.txt")) {
		fields := strings.Fields(line)
		id, secret, model, status := fields[0], fields[1], fields[2], fields[3]
		m.secrets[id] = secret
		m.eventually(fmt.Sprintf("%s gets %s for %s", id, status, model), func() bool {
			return strings.HasPrefix(m.complete(m.first(), secret, model, "Hello"), status)
		})
	}
}

func (m *mover) readText(file string) string {
	text, err := os.ReadFile(file)
	m.must(err)
	return string(text)
}
