package gossip_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

func TestDirectorsKnowEachMembersTrouble(t *testing.T) {
	for _, member := range []string{"eu/a", "ns2"} {
		withCluster(t, func(w *cluster) {
			log := diagnostics.Attach(nil, "9.9")
			w.add("ns1", nil)
			w.add(member, func(o *gossip.Options) { o.Logger = log })
			shows := func(version string, problems int, down bool) func() bool {
				return func() bool {
					return slices.ContainsFunc(w.procs["ns1"].Reports(), func(m diagnostics.Member) bool {
						return m.Name == member && m.Version == version && len(m.Problems) == problems && m.Down == down
					})
				}
			}
			w.until(converge, "the version arrives", shows("9.9", 0, false))
			diagnostics.Wrote(log, "the journal", errors.New("disk full"))
			diagnostics.Reloaded(log, errors.New("typo"))
			w.until(2*time.Second, "the problems arrive", shows("9.9", 2, false))
			diagnostics.Reloaded(log, nil)
			w.until(2*time.Second, "one ends", shows("9.9", 1, false))
			w.kill(member)
			w.until(2*time.Minute, "a dead member keeps only its version", shows("9.9", 0, true))
			w.add(member, nil)
			w.until(2*time.Minute, "a release without reports takes its name", shows("", 0, false))
		})
	}
}
