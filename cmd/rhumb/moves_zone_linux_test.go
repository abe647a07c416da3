package main

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

// The rules in the own files of directors and agents hold when one machine is rebuilt, and when all are restored.
func TestRulesInFilesSurviveRebuildAndRestore(t *testing.T) {
	slowtest.SkipShort(t, "it rebuilds a fleet twice")
	prepareLifecycles(t)
	virtualtime.Test(t, func(t *testing.T) {
		m := newMover(t, 2)
		m.launch()
		m.applyPolicy(generatePolicy(rand.New(rand.NewPCG(2, 1))))
		m.growFleet()
		eu := m.members[1]
		expectBound := func() {
			t.Helper()
			m.eventually("every director sends every client to eu", func() bool {
				isBound := true
				for query, answer := range m.tryQueries() {
					isBound = isBound && (!strings.HasSuffix(query, " coder.") || answer == "NOERROR "+eu.addr.String())
				}
				return isBound
			})
			m.eventually("eu has its own route, and hides a model", func() bool {
				return strings.HasPrefix(m.complete(eu, m.secrets["k0"], "of-eu", "Hello"), "200 coder") &&
					!strings.Contains(strings.Join(strings.Fields(m.run(m.first(), "status pods --region eu").stdout), " "), "llama")
			})
		}
		for _, machine := range m.members {
			writeText(t, filepath.Join(machine.home, home.MemberName, "director.own.yaml"), "zone: {names: [{name: coder, model: coder, only: [eu]}]}")
		}
		writeText(t, filepath.Join(eu.home, home.MemberName, home.AgentOwnName), "agent: {only_models: [coder], routes: [{name: of-eu, model: coder}]}")
		expectBound()
		m.mustRun(m.first(), "backup earlier.zip")
		for _, move := range []func(){func() { m.rebuildMachine(eu) }, m.backUpAndRestore} {
			move()
			m.launch()
			expectBound()
		}
	})
}
