package rehearsal

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/answer"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

const (
	// Clients are harmed if, of a model's requests that ended within harmWindow, at least harmCount and over harmShare
	// failed or were late. A bound on the p99 allows a fifth of that share.
	harmWindow = 15 * time.Second
	harmCount  = 3
	harmShare  = 0.05

	// A request is seen only when it ends, so a queue of harmCount that predicts late ones for queueFor is harm too.
	queueFor = 8 * time.Second

	// defaultBound is when a request is late if the drill has no bound for its model.
	defaultBound = 10 * time.Second
)

// guard decides whether clients are being harmed.
type guard struct {
	drill  *simulations.Drill
	keys   keys
	recent []request
	queues []longQueue
}

type longQueue struct {
	region, model string
	since, wait   time.Duration
}

func newGuard(d *simulations.Drill) guard { return guard{drill: d, keys: newKeys(d)} }

func (g *guard) bound(model string) time.Duration {
	return cmp.Or(time.Duration(answer.BoundOf(g.drill, model)*float64(time.Second)), defaultBound)
}

func (g *guard) observe(now time.Duration, fresh []request, all []adminapi.Region) {
	for i := range fresh {
		g.keys.note(&fresh[i])
	}
	g.recent = slices.DeleteFunc(append(g.recent, fresh...), func(r request) bool { return now-r.ended > harmWindow })
	before := g.queues
	g.queues = nil
	for _, r := range all {
		for _, m := range r.Models {
			q := longQueue{r.ID, m.Name, now, time.Duration(m.Wait * float64(time.Millisecond))}
			if r.Stale || m.Queued < harmCount || q.wait <= g.bound(m.Name) {
				continue
			}
			if i := slices.IndexFunc(before, func(old longQueue) bool { return old.region == q.region && old.model == q.model }); i >= 0 {
				q.since = before[i].since
			}
			g.queues = append(g.queues, q)
		}
	}
}

// harm describes the harm, or returns "".
func (g *guard) harm(now time.Duration) string {
	for _, q := range g.queues {
		if now-q.since >= queueFor {
			return fmt.Sprintf("the queue of %s in %s is %s long", q.model, q.region, q.wait.Round(100*time.Millisecond))
		}
	}
	counted := g.keys.withoutOwnErrors(g.recent)
	all := map[regions.ModelName]float64{}
	harmed := map[regions.ModelName]float64{}
	for _, r := range counted {
		all[r.Model]++
		if r.Failed || r.First > g.bound(string(r.Model)) {
			harmed[r.Model]++
		}
	}
	for _, r := range counted {
		if m := r.Model; harmed[m] >= harmCount && harmed[m] > harmShare*all[m] {
			return fmt.Sprintf("%.0f of the last %.0f requests for %s failed or waited over %s", harmed[m], all[m], m, g.bound(string(m)))
		}
	}
	return ""
}
