package gossip_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// loadAdapters gives an agent a roster with count adapters, from its next status on.
func (p *proc) loadAdapters(t *testing.T, count int) *roster.Roster {
	t.Helper()
	g := roster.Group{Leader: "llama", Adapters: true}
	for i := range count {
		g.Followers = append(g.Followers, roster.Follower{Name: core.ModelName(fmt.Sprint("tenant-", i+1))})
	}
	r, err := roster.New([]roster.Group{g})
	if err == nil {
		err = p.PublishRoster(r.Encoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	p.roster.Store(r)
	return r
}

func (p *proc) follows(name core.ModelName) bool { return len(p.Followers().Holders(name)) > 0 }

func TestRostersAreSentOnceAndOutliveTheirAgent(t *testing.T) {
	withCluster(t, func(w *cluster) {
		d, eu, us := w.add("ns1", nil), w.agent("eu/a"), w.agent("us/a")
		w.until(converge, "all have verified each other", func() bool {
			return d.fresh(time.Second, "eu/a", "us/a") && eu.report("us/a") != nil && us.report("eu/a") != nil && eu.alive() == 3 && us.alive() == 3
		})
		r := eu.loadAdapters(t, 5000)
		w.until(time.Second, "the director has the roster", func() bool { return d.follows("tenant-5000") })
		w.until(time.Second, "all members have it", func() bool { return us.follows("tenant-5000") && eu.follows("tenant-5000") })
		advance(time.Minute)
		if sent := eu.metric("rhumb_gossip_record_bytes_total", "kind=roster"); sent != float64(2*len(r.Encoded)) {
			t.Errorf("the agent sent %v bytes of a roster of %d to two members", sent, len(r.Encoded))
		}

		eu.loadAdapters(t, 10)
		w.until(3*time.Second, "the change arrives", func() bool { return !d.follows("tenant-5000") && !us.follows("tenant-5000") })

		w.kill("eu/a")
		late := w.add("ns2", nil)
		w.until(converge, "a new director gets the roster from another", func() bool { return late.follows("tenant-10") })
		memory := d.Memory()
		w.kill("ns1")
		if restarted := w.add("ns1", func(o *gossip.Options) { o.Memory = memory }); !restarted.follows("tenant-10") {
			t.Error("the roster is not restored")
		}
	})
}
