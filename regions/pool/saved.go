package pool

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/caches/cachesize"
	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// savedVersion is the version of the format that [Pool.Proofs] writes.
const savedVersion = 1

type savedProofs struct {
	Version int          `json:"version"`
	Proofs  []savedProof `json:"proofs"`
	Caches  []savedCache `json:"caches,omitempty"`
}

// savedCache is the measured cache size of those pods of a model that report the same nominal size.
type savedCache struct {
	Model core.ModelName `json:"model"`
	cachesize.Shown
}

// maxCacheTokens bounds the cache sizes that [Pool.RestoreProofs] accepts. It is far above the size of any pod's cache.
const maxCacheTokens = 1 << 40

// savedProof is the saved proof of one model on one pod. An entry with an empty Pod instead holds the size at which the
// model's pods were last full, which stays useful after those pods are gone.
type savedProof struct {
	Model   core.ModelName `json:"model"`
	Pod     core.PodID     `json:"pod,omitempty"`
	Version uint32         `json:"model_version,omitempty"`
	Config  uint64         `json:"config,omitempty,string"`
	Running int            `json:"running"`
	Full    bool           `json:"full,omitempty"`
}

// Proofs encodes what the pods have shown of their slots and cache sizes, so that [Pool.RestoreProofs] can load it after a
// restart. It returns nil if the pods have shown nothing.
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
	for _, m := range p.models.inOrder() {
		if m.podSize.shown > 0 {
			all = append(all, savedProof{Model: m.name, Running: int(m.podSize.shown / core.Slots(1)), Full: true})
		}
		for _, b := range m.backends {
			if proof := b.size.estimator.Shown(); proof.Running > 1 || proof.Full {
				all = append(all, savedProof{m.name, b.pod.id, b.size.provenFor.Version, b.size.provenFor.ConfigHash, proof.Running, proof.Full})
			}
		}
	}
	return all
}

func (p *Pool) listCaches() (all []savedCache) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.inOrder() {
		for _, size := range m.caches.sizes {
			if size.Proven > 0 || size.Limit > 0 {
				all = append(all, savedCache{m.name, size.Shown})
			}
		}
	}
	return all
}

// RestoreProofs loads an earlier result of [Pool.Proofs]. Each proof is applied when its pod is discovered.
func (p *Pool) RestoreProofs(data []byte) error {
	var saved savedProofs
	if err := json.Unmarshal(data, &saved); err != nil {
		return err
	}
	if saved.Version != savedVersion {
		return fmt.Errorf("unknown format version %d", saved.Version)
	}
	// Data from release 0.6.0 may say that a pod was full while it ran nothing. Drop such entries instead of rejecting the data.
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
		m := p.models.byName[saved.Model]
		if m != nil {
			m.caches.sizeFor(saved.Reported).Shown = saved.Shown
		}
		return m != nil
	})
	p.saved.Proofs = slices.DeleteFunc(p.saved.Proofs, func(saved savedProof) (applied bool) {
		if m := p.models.byName[saved.Model]; m != nil && saved.Pod == "" {
			m.podSize.restore(core.Slots(saved.Running))
			return true
		}
		b := p.pods.backend(saved.Pod, saved.Model)
		if b != nil {
			of := core.Fingerprint{Version: saved.Version, ConfigHash: saved.Config}
			b.size.restore(now, capacity.Proof{Running: saved.Running, Full: saved.Full}, of)
			b.updateSlots(now, &p.options)
		}
		return b != nil
	})
}

// The rest of this file lets "rhumb restart" copy what a pool knows of the pods' caches to the process that replaces it.

// PodCache describes the prefix cache of one model on one pod.
type PodCache struct {
	// ID is a hash of the pod and the model.
	ID          uint64           `json:"id"`
	Fingerprint core.Fingerprint `json:"fingerprint"`
	// Emptied is the last time at which the cache may have been empty.
	Emptied time.Time `json:"emptied"`
}

// PodCaches describes the cache of each model on each pod.
func (p *Pool) PodCaches() (caches []PodCache) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.inOrder() {
		for _, b := range m.backends {
			caches = append(caches, PodCache{ID: b.cacheID(), Fingerprint: b.facts.Fingerprint, Emptied: b.cache.emptied})
		}
	}
	return caches
}

// AdoptPodCaches makes the pool count text that its pods were sent before the pool discovered them.
func (p *Pool) AdoptPodCaches(caches []PodCache) {
	if len(caches) == 0 {
		return
	}
	byID := make(map[uint64]PodCache, len(caches))
	for _, c := range caches {
		byID[c.ID] = c
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.inOrder() {
		for _, b := range m.backends {
			if c, ok := byID[b.cacheID()]; ok && !b.hasLostCache(c.Fingerprint) {
				b.cache.emptied = c.Emptied
			}
		}
	}
}

// AllConversations is like [Pool.ReportConversations], but also includes the turns that have not changed, and those of other
// processes.
func (p *Pool) AllConversations(now time.Time) (report []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.models.inOrder() {
		report = m.ledger.AppendSnapshot(report, now, m.ledger.model)
	}
	return report
}

// cacheID returns the hash by which the old and the new process both identify the backend's cache. It includes the pod's
// address, because a pod at another address is another server.
func (b *backend) cacheID() uint64 {
	return xxhash.Sum64String(fmt.Sprintf("%q %q %v", b.pod.id, b.model.name, b.pod.spec.Addr()))
}

// hasLostCache reports whether this process has seen the pod restart, or run a model other than filledBy, the model that
// filled the cache. The previous process may not have noticed that yet.
func (b *backend) hasLostCache(filledBy core.Fingerprint) bool {
	var unknown core.Fingerprint
	current := b.facts.Fingerprint
	hasOtherModel := current != unknown && filledBy != unknown && current != filledBy
	return b.checks.outages > 0 || hasOtherModel
}
