package pool

import (
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/regions"
)

// This file lets "rhumb restart" copy what a pool knows of the pods' caches to the process that replaces it.

// PodCache describes the prefix cache of one model on one pod.
type PodCache struct {
	// ID is a hash of the pod and the model.
	ID          uint64              `json:"id"`
	Fingerprint regions.Fingerprint `json:"fingerprint"`
	// Emptied is the last time at which the cache may have been empty.
	Emptied time.Time `json:"emptied"`
}

// PodCaches describes the cache of each model on each pod.
func (p *Pool) PodCaches() (caches []PodCache) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.sortedModelsLocked() {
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
	for _, m := range p.sortedModelsLocked() {
		for _, b := range m.backends {
			if c, ok := byID[b.cacheID()]; ok && !b.hasLostCache(c.Fingerprint) {
				b.cache.emptied = c.Emptied
			}
		}
	}
}

// AllContexts is like [Pool.ReportContexts], but also includes the turns that have not changed, and those of other processes.
func (p *Pool) AllContexts(now time.Time) (report []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.sortedModelsLocked() {
		report = m.ledger.AppendSnapshot(report, now, m.hash)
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
func (b *backend) hasLostCache(filledBy regions.Fingerprint) bool {
	var unknown regions.Fingerprint
	current := b.facts.Fingerprint
	hasOtherModel := current != unknown && filledBy != unknown && current != filledBy
	return b.outages > 0 || hasOtherModel
}
