// Package variants tells different models that share a name from a rollout of one model.
package variants

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// Stalled is how long pods may differ without a new one before that is no longer a rollout. Kubernetes gives a
	// Deployment ten minutes for each step by default, and large models need more.
	Stalled = 20 * time.Minute
	// startup is how long after a model's first pod others count as having been there from the start.
	startup = time.Minute
)

// Pod describes a model on one pod.
type Pod struct {
	Source  int // the index of its discovery source
	Weights core.Fingerprint
}

// History follows the pods of one model. The zero value is ready to use.
type History struct {
	pods           map[core.PodID]Pod
	began, changed time.Time
	rolls          bool // there has been a sign that any difference is a rollout's
	alarmed        bool
}

// Observe records the pods whose weights are known, and reports whether they differ for another reason than a rollout.
// That is clear at once if whole sources have differed from the start. It retains pods.
func (h *History) Observe(now time.Time, pods map[core.PodID]Pod) bool {
	if h.began.IsZero() {
		h.began = now
	}
	ofSource, all := map[int]core.Fingerprint{}, map[core.Fingerprint]bool{}
	for id, p := range pods {
		if h.pods[id].Weights != p.Weights {
			h.changed = now
		}
		if other, ok := ofSource[p.Source]; ok && other != p.Weights {
			h.rolls = true
		}
		ofSource[p.Source], all[p.Weights] = p.Weights, true
	}
	for id, was := range h.pods {
		h.rolls = h.rolls || pods[id].Weights != was.Weights
	}
	h.pods = pods
	if len(all) < 2 {
		h.alarmed = false
		h.rolls = h.rolls || now.Sub(h.began) >= startup
		return false
	}
	h.alarmed = h.alarmed || !h.rolls || now.Sub(h.changed) >= Stalled
	return h.alarmed
}
