package fleetusage

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

var seeds = flag.Uint64("seeds", 1, "number of seeds for TestTwoMonths")

// TestTwoMonths checks that a report never exceeds what was served, and equals it or names an agent of the region that
// falls short. November has only events that must cause no warning. Some prices are wrong or late, and once they are
// corrected the bill must be that of the right ones.
func TestTwoMonths(t *testing.T) {
	for seed := range *seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				m := &months{world: newWorld(t, "ns1", "ns2"), random: rand.New(rand.NewPCG(seed, 0)), price: 20}
				m.run()
			})
		})
	}
}

type months struct {
	*world
	mistakes
	random                 *rand.Rand
	price                  usage.Money // of a token
	pod, machine, retiring *testAgent
	shortfalls             int
}

func (m *months) run() {
	m.book.Prices = map[budget.Item]budget.Price{}
	m.heard = map[core.RegionID]budget.Book{}
	m.pod, m.machine, m.retiring = m.start("eu/first", ""), m.start("us/machine", m.t.TempDir()), m.start("ap/a", "")
	m.live("2026-11-01", "2026-11-30", m.rollOut, m.rollOut, m.rollOutWithDirector, m.restartMachine, m.replaceDirector, m.partition,
		func() { m.retire(m.retiring) }, func() { m.price = 35 }, m.repriceInRestarts, m.repriceInRestarts, m.repriceInRestarts, m.repriceInRestarts)
	agentBackup, directorBackup := m.copyOf(m.machine.dir), m.copyOf(m.directors[0].dir)
	m.live("2026-12-01", "2026-12-31", m.rollOut, m.rollOut, m.rollOutWithDirector, m.partition, m.partition, m.killPod, m.killPod,
		func() { m.killMachine(m.machine.dir) }, func() { m.killMachine(agentBackup) }, func() { m.killDirector(directorBackup) },
		m.repriceInPartition, m.repriceInPartition, m.repriceInPartition, m.repriceInPartition)
	if warnings := m.check("2026-11-01", "2026-11-29"); len(warnings) > 0 {
		m.t.Errorf("December's faults cause warnings for November: %q", warnings)
	}
	if m.stale == 0 {
		m.t.Error("no agent missed a correction")
	}
	if m.shortfalls == 0 {
		m.t.Error("no usage was lost, so the warnings were not tested")
	}
}

// live serves requests for a month, with each event on a random day.
func (m *months) live(first, last string, events ...func()) {
	isClean := m.time.Month() == time.November
	plan := map[int][]func(){}
	for _, event := range events {
		day := 1 + m.random.IntN(28)
		plan[day] = append(plan[day], event)
	}
	var days []string
	for today := first; today <= last; today = m.time.Format(time.DateOnly) {
		days = append(days, today)
		if isClean || m.random.IntN(3) == 0 {
			m.cutOff = ""
		}
		for _, event := range plan[m.time.Day()] {
			if isClean {
				m.cutOff = ""
			}
			m.traffic()
			event()
		}
		m.traffic()
		m.poll()
		if warnings := m.check(today, today); isClean && m.cutOff == "" && len(warnings) > 0 {
			m.t.Fatalf("%s: needless warnings: %q", today, warnings)
		}
		m.pass(24 * time.Hour)
	}
	m.cutOff = ""
	m.poll()
	m.check(first, last)
	for _, day := range days {
		m.check(day, day)
	}
}

func (m *months) traffic() {
	for _, a := range m.agents {
		for range 1 + m.random.IntN(3) {
			key, tokens := m.random.IntN(4), usage.Tokens{Input: 1 + m.random.Int64N(99), Output: m.random.Int64N(99)}
			r := usage.Record{Model: "steady", Key: fmt.Sprint("key", key), Team: fmt.Sprint("team", key/2), Tokens: tokens, Cost: m.price * usage.Money(tokens.Total())}
			m.serve(a, r)
			m.serveNewestModel(a, r)
		}
	}
}

func (m *months) startPod() { m.pod = m.start(fmt.Sprint("eu/pod-", m.epoch), "") }

func (m *months) rollOut() {
	old := m.pod
	m.startPod()
	m.traffic()
	m.stop(old)
}

func (m *months) rollOutWithDirector() {
	d := m.directors[m.random.IntN(2)]
	m.stopDirector(d)
	m.rollOut()
	m.startDirector(d)
	m.poll()
}

func (m *months) partition() { m.cutOff = m.agents[m.random.IntN(len(m.agents))].Region }

func (m *months) killPod() {
	m.kill(m.pod)
	m.startPod()
}

func (m *months) restartMachine() {
	m.stop(m.machine)
	m.machine = m.start(m.machine.Name, m.machine.dir)
}

func (m *months) killMachine(nextDisk string) {
	m.kill(m.machine)
	m.machine = m.start(m.machine.Name, nextDisk)
}

func (m *months) replaceDirector() {
	m.poll()
	m.killDirector(m.t.TempDir())
}

func (m *months) killDirector(nextDisk string) {
	m.directors[0].dir = nextDisk
	m.startDirector(m.directors[0])
	m.poll()
}

// check compares each director's bill with what was served, and returns the warnings.
func (m *months) check(since, until string) (warnings []string) {
	q := usage.Query{Since: since, Until: until, By: []string{"team", "region"}}
	if !m.since.IsZero() { // the end of the month checks these days for all models
		q.Model = "steady"
	}
	for _, d := range m.directors {
		d.store.SetTerms(budget.TermsOf(&m.book))
		report, err := d.Report(m.t.Context(), q)
		m.must(err)
		billed := map[string]usage.Row{}
		for _, row := range report.Rows {
			billed[row.Team+row.Region] = row
		}
		for _, want := range q.Sum(slices.Values(m.served)).Rows {
			got := billed[want.Team+want.Region]
			delete(billed, want.Team+want.Region)
			if got == want {
				continue
			}
			m.shortfalls++
			exceeds := got.Requests > want.Requests || got.Input > want.Input || got.Output > want.Output || got.Cost > want.Cost
			if exceeds || !strings.Contains(fmt.Sprint(report.Warnings), "agent "+want.Region+"/") {
				m.t.Fatalf("%s to %s: %s bills %+v for %+v, and warns %q", since, until, d.name, got, want, report.Warnings)
			}
		}
		if len(billed) > 0 {
			m.t.Fatalf("%s to %s: %s bills %+v, which was not served", since, until, d.name, billed)
		}
		warnings = append(warnings, report.Warnings...)
	}
	return warnings
}
