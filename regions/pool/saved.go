package pool

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/routing/cachesize"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/pods/capacity"
)

// savedVersion is the format of [Pool.Proofs].
const savedVersion = 1

type savedProofs struct {
	Version int          `json:"version"`
	Proofs  []savedProof `json:"proofs"`
	Caches  []savedCache `json:"caches,omitempty"`
}

// savedCache is what the pods of a model that report one size have shown of their caches.
type savedCache struct {
	Model regions.ModelName `json:"model"`
	cachesize.Shown
}

// maxCacheTokens is far above the size of any pod's cache.
const maxCacheTokens = 1 << 40

// savedProof is what a pod has shown. Without a pod, it is the size of the model's full pods, which outlives them.
type savedProof struct {
	Model   regions.ModelName `json:"model"`
	Pod     regions.PodID     `json:"pod,omitempty"`
	Version uint32            `json:"model_version,omitempty"`
	Config  uint64            `json:"config,omitempty,string"`
	Running int               `json:"running"`
	Full    bool              `json:"full,omitempty"`
}

// Proofs encodes what the pods have shown of their capacity, for [Pool.RestoreProofs]. It returns nil if they have shown nothing.
func (p *Pool) Proofs() []byte {
	saved := savedProofs{savedVersion, p.listProofs(), p.listCaches()}
	if len(saved.Proofs) == 0 && len(saved.Caches) == 0 {
		return nil
	}
	data, _ := json.Marshal(saved) // strings and numbers always marshal
	return data
}

func (p *Pool) listProofs() (all []savedProof) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.sortedModelsLocked() {
		if m.shownSize > 0 {
			all = append(all, savedProof{Model: m.name, Running: int(m.shownSize / regions.Slots(1)), Full: true})
		}
		for _, b := range m.backends {
			if proof := b.estimator.Shown(); proof.Running > 1 || proof.Full {
				all = append(all, savedProof{m.name, b.pod.id, b.provenFor.Version, b.provenFor.ConfigHash, proof.Running, proof.Full})
			}
		}
	}
	return all
}

func (p *Pool) listCaches() (all []savedCache) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.sortedModelsLocked() {
		for _, size := range m.cacheSizes {
			if size.Proven > 0 || size.Limit > 0 {
				all = append(all, savedCache{m.name, size.Shown})
			}
		}
	}
	return all
}

// RestoreProofs applies an earlier result of [Pool.Proofs] to the pods as they are discovered.
func (p *Pool) RestoreProofs(data []byte) error {
	var saved savedProofs
	if err := json.Unmarshal(data, &saved); err != nil {
		return err
	}
	if saved.Version != savedVersion {
		return fmt.Errorf("unknown format version %d", saved.Version)
	}
	// Release 0.6.0 could find a pod full while it ran nothing.
	saved.Proofs = slices.DeleteFunc(saved.Proofs, func(proof savedProof) bool { return proof.Full && proof.Running == 0 })
	for _, proof := range saved.Proofs {
		if proof.Running < 1 || proof.Running > maxPeerLoad {
			return fmt.Errorf("model %q: running is %d, and must be from 1 to %d", proof.Model, proof.Running, maxPeerLoad)
		}
	}
	for _, c := range saved.Caches {
		if min(c.Reported, c.Proven, c.Limit) < 0 || max(c.Reported, c.Proven, c.Limit) > maxCacheTokens {
			return fmt.Errorf("model %q: the sizes of its cache must be from 0 to %d tokens", c.Model, int64(maxCacheTokens))
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.saved = saved
	return nil
}

func (p *Pool) applySavedLocked(now time.Time) {
	p.saved.Caches = slices.DeleteFunc(p.saved.Caches, func(saved savedCache) (applied bool) {
		m := p.models[saved.Model]
		if m != nil {
			m.cacheSizeFor(saved.Reported).Shown = saved.Shown
		}
		return m != nil
	})
	p.saved.Proofs = slices.DeleteFunc(p.saved.Proofs, func(saved savedProof) (applied bool) {
		if m := p.models[saved.Model]; m != nil && saved.Pod == "" {
			m.shownSize = regions.Slots(saved.Running)
			m.podSlots = m.shownSize
			return true
		}
		b := p.backendLocked(saved.Pod, saved.Model)
		if b != nil {
			b.provenFor = regions.Fingerprint{Version: saved.Version, ConfigHash: saved.Config}
			b.estimator.Restore(now, capacity.Proof{Running: saved.Running, Full: saved.Full})
			b.updateSlots(now, &p.options)
		}
		return b != nil
	})
}

// checkProof drops what the pod has shown if it now has another version or configuration of the model.
func (b *backend) checkProof(current regions.Fingerprint) {
	var unknown regions.Fingerprint
	if current == unknown {
		return
	}
	if b.provenFor != unknown && b.provenFor != current {
		b.forgetSize()
		b.model.shownSize = 0
		b.model.guess = 0
	}
	b.provenFor = current
}
