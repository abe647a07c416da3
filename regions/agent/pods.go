package agent

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/inventory"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/probe"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
	"github.com/rhumb-lb/rhumb/regions/signals"
	"github.com/rhumb-lb/rhumb/regions/triton"
)

// Canary says how often a pod whose requests don't show that it serves is asked to
// generate one token, and from what text. Every 0 asks for none.
type Canary struct {
	Every time.Duration
	Text  string
}

// assembleAskers makes what asks the pods: probes, canaries and signals.
func (a *Agent) assembleAskers() {
	o := &a.opts
	dial := o.Dial
	if dial == nil {
		dial = link.Dialer().DialContext
	}
	a.inventory = inventory.New(dial, inventory.Access(o.Upstream), a.log)

	probes := probe.DefaultOptions()
	probes.Policy.Canary = o.Canary.Every
	probes.Canary = &canary{generate: a.inventory.Canary, full: a.full, text: o.Canary.Text, log: a.log}
	probes.Logger, probes.Registry = a.log, o.Registry
	probes.OnChange = a.podChanged
	probes.OnSuspect = a.pool.SetSuspect
	probes.Ports = prober(a.inventory.ProbePorts)
	if o.Standalone {
		probes.Timeout = probes.PortsTimeout // its pods may be far away
	}
	a.runner = probe.NewRunner(probes, prober(a.inventory.Probe))

	heard := signals.DefaultOptions()
	heard.Learn, heard.Slots = !o.FixedSlots, pool.DefaultOptions().DefaultSlots
	heard.InFlight, heard.OnFacts = a.inFlight, a.learned
	heard.Now, heard.Logger, heard.Registry = o.Now, a.log, o.Registry
	heard.ReportedSlots = func(pod regions.PodID) int { return a.inventory.Server(pod).Slots }
	a.signals = signals.New(heard, podReader{a.inventory, a.catalog.Load})
}

// inFlight is how many requests each pod has.
func (a *Agent) inFlight() map[regions.PodID]int {
	out := map[regions.PodID]int{}
	for _, p := range a.pool.Pods() {
		out[p.ID] += p.InFlight
	}
	return out
}

// full reports whether this agent's requests occupy all slots of a model on a pod.
func (a *Agent) full(pod regions.PodID) bool {
	return slices.ContainsFunc(a.pool.Pods(), func(p pool.PodInfo) bool { return p.ID == pod && p.InFlight >= p.Slots })
}

// learned takes what is known of a pod and model beyond whether it serves.
func (a *Agent) learned(pod regions.PodID, model regions.ModelName, facts regions.Facts) {
	a.pool.Learn(a.opts.Now(), pod, model, facts)
}

// ended takes how a request on a pod ended. Who waits for a slot waits at the
// gateway, or inside of the pod by its own word.
func (a *Agent) ended(now time.Time, r pool.Result) {
	a.signals.Observe(now, r.Pod, r.Model, r.InFlight+1, r.Ahead+a.proxy.Waiting()[r.Model], r.Outcome)
}

// loaded takes what a pod says of its load beside an answer.
func (a *Agent) loaded(pod regions.PodID, model regions.ModelName, report string) {
	a.signals.Heard(pod, model, report, a.opts.Now())
}

// engine returns the name of the server on a pod's OpenAI port, or "".
func (a *Agent) engine(pod regions.PodID) string { return a.inventory.Server(pod).Engine.Name }

// podReader is a signals.Asker that withholds fingerprints which could let a
// stream resume on other weights.
type podReader struct {
	*inventory.Inventory
	catalog func() *catalog
}

// Fingerprint implements signals.Asker.
func (r podReader) Fingerprint(ctx context.Context, at netip.AddrPort, name regions.ModelName) (regions.Fingerprint, error) {
	if m := r.catalog().model(name); !m.TrustVersion && !m.Route.NoResume {
		if err := r.CheckWeights(ctx, at, name); err != nil {
			return regions.Fingerprint{}, err
		}
	}
	return r.Inventory.Fingerprint(ctx, at, name)
}

// prober adapts a function to probe.Prober.
type prober func(context.Context, regions.Pod, regions.ModelName) regions.Sight

// Probe implements probe.Prober.
func (p prober) Probe(ctx context.Context, pod regions.Pod, model regions.ModelName) regions.Observation {
	return regions.Observation{Sight: p(ctx, pod, model)}
}

// canary has pods generate a token.
type canary struct {
	generate func(context.Context, regions.Pod, regions.ModelName, string) (regions.Sight, error)
	full     func(regions.PodID) bool
	text     string
	log      *slog.Logger
	warned   sync.Map // models of which it was said that no canary can be made
	good     sync.Map // models whose canaries some pod has answered well
}

// Probe implements probe.Prober.
func (c *canary) Probe(ctx context.Context, pod regions.Pod, model regions.ModelName) regions.Observation {
	sight, err := c.generate(ctx, pod, model, c.text)
	if sight == regions.SawTimeout && !pod.HTTP.IsValid() && c.full(pod.ID) {
		return regions.Observation{} // it waited in the engine's queue behind long requests
	}
	if sight == regions.SawReady {
		c.good.Store(model, true)
	}
	if refused, ok := errors.AsType[*triton.StatusError](err); ok && refused.Status == http.StatusBadRequest {
		// Triton answers so to a question that it can't take, and also for a backend
		// that has died. A question that another pod has taken is the former no more.
		if _, good := c.good.Load(model); good {
			sight = regions.SawNotReady
		}
	}
	if sight == 0 && ctx.Err() == nil {
		// Once for each model: what it lacks it lacks on all pods.
		if _, said := c.warned.LoadOrStore(model, true); !said {
			c.log.Warn("a canary says nothing of a pod", "pod", pod.ID, "model", model, "error", err)
		}
	}
	return regions.Observation{Pod: pod.ID, Model: model, Sight: sight}
}

// opinions logs which pods the pool takes out by the results of their requests, and when
// they are tried again. What the probes find they log themselves. It is for one goroutine.
type opinions struct {
	log *slog.Logger
	out map[regions.Seat]bool // those that were ejected when it was told the last time
}

// tell logs what has changed.
func (o *opinions) tell(now time.Time, pods []pool.PodInfo) {
	out := map[regions.Seat]bool{}
	for _, p := range pods {
		at := regions.Seat{Pod: p.ID, Model: p.Model}
		switch ejected := p.Why != ""; {
		case ejected:
			out[at] = true
			if !o.out[at] {
				o.log.Warn("pod ejected", "pod", p.ID, "model", p.Model, "why", p.Why, "for", p.Until.Sub(now).Round(100*time.Millisecond))
			}
		case o.out[at]:
			o.log.Info("pod no longer ejected", "pod", p.ID, "model", p.Model, "state", p.State.String())
		}
	}
	o.out = out
}
