package rehearsal

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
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
	// misdirected holds the keys that reached a region which may not serve them before the first override, and cutOff
	// describes the first other such request.
	misdirected map[string]bool
	cutOff      string
	// victim is the model for whose clients harm was found, if that is known.
	victim core.ModelName
}

type longQueue struct {
	region, model string
	since, wait   time.Duration
}

func newGuard(d *simulations.Drill) guard {
	return guard{drill: d, keys: newKeys(d), misdirected: map[string]bool{}}
}

// observeMisdirected notes a request that a gateway refused because it is bound to other regions. Its client cannot
// succeed while the overrides last, so one is enough.
func (g *guard) observeMisdirected(now time.Duration, r *usage.Request) {
	if now <= g.keys.start {
		g.misdirected[r.Key] = true
	}
	if !g.misdirected[r.Key] && g.cutOff == "" {
		g.cutOff = fmt.Sprintf("%s refused a request of the key %q that is bound to other regions; its clients need a bound name or rhumb connect", r.Region, r.Key)
	}
}

func (g *guard) bound(model string) time.Duration {
	return cmp.Or(time.Duration(drillverdict.BoundOf(g.drill, model)*float64(time.Second)).Round(time.Microsecond), defaultBound)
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
			g.victim = core.ModelName(q.model)
			return fmt.Sprintf("the queue of %s in %s is %s long", q.model, q.region, q.wait.Round(100*time.Millisecond))
		}
	}
	counted := g.keys.withoutOwnErrors(g.recent)
	all := map[string]float64{}
	harmed := map[string]float64{}
	for _, r := range counted {
		all[r.name]++
		if r.Failed || r.First > g.bound(string(r.Model)) {
			harmed[r.name]++
		}
	}
	for _, r := range counted {
		if m := r.name; harmed[m] >= harmCount && harmed[m] > harmShare*all[m] {
			g.victim = r.Model
			return fmt.Sprintf("%.0f of the last %.0f requests for %s failed or waited over %s", harmed[m], all[m], m, g.bound(string(r.Model)))
		}
	}
	return g.cutOff
}
