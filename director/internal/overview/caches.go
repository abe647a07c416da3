package overview

import (
	"cmp"
	"fmt"
	"math"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// Caches overflow once contexts have exceeded them for overflowAfter. That ends when contexts have fitted for
	// overflowLinger, or take less than roomyFill of them.
	overflowAfter  = 10 * time.Second
	overflowLinger = time.Minute
	roomyFill      = 0.8
)

// Caches describes a model's prefix caches. It returns nil if they are another model's, or if their size is unknown and
// the model shows no sign of generating text.
func Caches(m *core.ModelStatus) *adminapi.Caches {
	switch {
	case m.Follows != "", m.AliasOf != "":
		return nil
	case m.CacheTokens > 0:
		return &adminapi.Caches{
			SizeKnown: true, CacheTokens: m.CacheTokens, ContextTokens: m.ContextTokens, Fill: new(round(cacheFill(m))),
			Unproven: m.CacheUnproven, ProvenTokens: m.ProvenCache, HeldBack: m.HeldBack, HoldsBack: m.HoldsBack,
		}
	case m.StartSpeed.IsKnown(), m.CacheQueries > 0, m.KV > 0, m.HeldBack > 0, m.ContextTokens > 0:
		return &adminapi.Caches{
			Unproven: m.CacheUnproven, ProvenTokens: m.ProvenCache, ContextTokens: m.ContextTokens, HeldBack: m.HeldBack, HoldsBack: m.HoldsBack,
		}
	default:
		return nil
	}
}

// cacheFill returns the share of a model's caches that contexts need, or 0 if that is unknown.
func cacheFill(m *core.ModelStatus) float64 {
	if m.CacheTokens == 0 {
		return 0
	}
	return float64(m.ContextTokens) / float64(m.CacheTokens)
}

// overflow is the period in which contexts have exceeded a pool's caches. The zero value means that they fit.
type overflow span

func (o overflow) isLasting() bool { return o.last.Sub(o.first) >= overflowAfter }

// next returns the period after a sample.
func (o overflow) next(fill float64, now time.Time) overflow {
	switch {
	case fill > 1:
		return overflow{cmp.Or(o.first, now), now}
	case o.isLasting() && fill >= roomyFill && now.Sub(o.last) < overflowLinger:
		return o
	default:
		return overflow{}
	}
}

// addCaches reports a pool whose conversations have outgrown its caches.
func (f *findings) addCaches(o *adminapi.Overview, of scope, m *adminapi.Model) {
	c := m.Caches
	if c == nil || !c.Overflowing {
		return
	}
	needed := max(m.Pods+1, int(math.Ceil(*c.Fill*float64(m.Pods)/regionloss.UsableCache)))
	need := fmt.Sprintf("They need about %s of the caches of %s; %d pods would hold them.", percent(*c.Fill), plural(m.Pods, "pod"), needed)
	advice := "If you cannot add pods, pass `--cache-overflow wait` to `rhumb serve`, or set agent.cache_overflow: wait in " + settingsfile.OfAgents + ". " +
		"Most turns then stay cached, " +
		"but prompts of 32,000 tokens or more may wait up to five minutes."
	if c.HoldsBack {
		advice = fmt.Sprintf("Some long conversations wait for room, with %s held back now.", plural(int(c.HeldBack), "request"))
	}
	f.add(cachesOverflow, adminapi.Warning, of, fmt.Sprintf("Contexts for %s no longer fit in the caches of %s", mark.Name(m.Name), describePlace(o, of.region)), need, advice)
}
