package pool

import (
	"cmp"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// steadyUse is the utilization that pods of unproven size are reported to have; see [Pool.PodSize]. It is just below the
// documented target for autoscalers, 0.7, so that an autoscaler neither adds nor removes pods.
const steadyUse core.Permille = 690

// podSize is the size of one of a model's pods for autoscalers.
type podSize struct {
	fitting, configured core.MilliSlots // the last result of Pool.PodSize
	shown               core.MilliSlots // the mean size of the pods that were last seen to be full
}

// restore sets the size at which an earlier process last saw the pods to be full.
func (s *podSize) restore(shown core.MilliSlots) { s.shown, s.fitting = shown, shown }

func (s *podSize) forgetShown() { s.shown = 0 }

// PodSize returns the size of one of the named model's pods for autoscalers, as two means over the pods in rotation.
// fitting is how many requests an autoscaler should count for one pod, ignoring slow start. configured is the configured
// maximum, or 0 unless every pod has one. If no pod is in rotation, PodSize returns its previous result, so that an
// autoscaler can size a region that has no pods.
//
// Until a pod has been full, fitting is the number of requests that the pods have proven. If that number would make an
// autoscaler add pods although nothing shows that the pods are filling, fitting is instead the size at which the present
// pods are just right for their load.
func (p *Pool) PodSize(name core.ModelName) (fitting, configured core.MilliSlots) {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models.byName[name]
	if m == nil {
		return 0, 0
	}
	var load, limits, settings, full, shown, proven meanPerPod
	stated := false
	mostProven := 0
	for _, b := range m.backends {
		if !b.state().Takes() {
			continue
		}
		load.add(b, b.requests.inFlight+b.peers.inFlight(p.ticks.last))
		// A pod that has had time to prove its load, and still holds more than twice its proof, is filling. Its slots,
		// which are about twice the proof, therefore cap the result.
		if hasHadTime := b.requests.served > uint64(b.requests.inFlight); hasHadTime || b.size.Basis != capacity.Guessed || b.pod.small {
			limits.add(b, b.size.Slots)
		}
		if b.discovery.slots > 0 {
			settings.add(b, b.discovery.slots)
		}
		stated = stated || b.discovery.slots > 0 || b.facts.Slots > 0
		proof := b.proof(p.ticks.last, &p.options)
		if proof.Running > 0 {
			proven.add(b, proof.Running)
			mostProven = max(mostProven, proof.Running)
		}
		if proof.Full {
			full.add(b, proof.Running)
		}
		if b.size.estimator.Shown().Full {
			shown.add(b, proof.Running)
		}
	}
	if load.pods == 0 {
		return m.podSize.fitting, m.podSize.configured
	}
	m.podSize.configured = 0
	if settings.pods == load.pods {
		m.podSize.configured = settings.mean()
	}
	if isOutdated := shown.pods > 0 || proven.mean() > m.podSize.shown; isOutdated {
		m.podSize.shown = shown.mean()
	}
	steady := load.mean() * core.MilliSlots(core.Whole) / core.MilliSlots(steadyUse)
	switch known := cmp.Or(full.mean(), m.podSize.shown); {
	case known > 0:
		m.podSize.fitting = max(known, proven.mean())
	case limits.pods > 0:
		m.podSize.fitting = min(max(steady, proven.mean(), core.Slots(1)), limits.mean())
	default:
		m.podSize.fitting = max(steady, proven.mean(), core.Slots(1))
	}
	if hasMaximum := stated || m.sizing.plateau >= mostProven; !hasMaximum {
		// A pod that reads a few long prompts seems full for some seconds, which would make the demand for pods jump. So
		// count at least as many requests per pod as there are conversations that fit in its cache.
		m.podSize.fitting = max(m.podSize.fitting, core.Slots(m.ledger.TurnsPerPod(int(load.sum/core.Slots(1)))))
	}
	return m.podSize.fitting, m.podSize.configured
}

// meanPerPod averages a count over pods. A router counts as its share of its workers.
type meanPerPod struct {
	sum  core.MilliSlots
	pods int // the number of pods, in thousandths
}

func (m *meanPerPod) add(b *backend, count int) {
	m.sum += core.Slots(count)
	m.pods += b.workers.scale(1000)
}

func (m *meanPerPod) mean() core.MilliSlots {
	return m.sum * 1000 / core.MilliSlots(max(1, m.pods))
}
