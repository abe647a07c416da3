package pool

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions/pool/capacity"
)

// A pod that Kubernetes marks unready may be warming up, or may just be too busy for its readiness probe, or have lost its
// kubelet. It therefore stays in rotation and keeps its requests, but stands by: it gets new requests only when the ready pods
// cannot take them. If no ready pod works, readiness makes no difference.

// standsBy reports whether the pod is unready while its model has a ready pod that works.
func (b *backend) standsBy() bool { return b.unready && b.model.hasReady }

// noteReady updates m.hasReady.
func (m *model) noteReady() {
	m.hasReady = slices.ContainsFunc(m.backends, func(b *backend) bool { return !b.unready && b.open() > 0 && !b.stall.stalled })
}

// dropStandbys drops the candidates that stand by if another pod can take the request, now or once its guessed limit has risen.
func (choice *podChoice) dropStandbys(now time.Time) {
	if !slices.ContainsFunc(choice.backends, (*backend).standsBy) {
		return
	}
	choice.prefer(func(b *backend) bool { return !b.standsBy() })
	isAtGuess := func(b *backend) bool {
		return !b.unready && b.size.Basis == capacity.Guessed && !b.pod.small && b.load(now)+b.unreportedByPeers(now) >= b.size.Admits
	}
	if choice.backends[0].standsBy() && slices.ContainsFunc(choice.full, isAtGuess) {
		choice.truncate(0)
	}
}

// offered returns the slots of a pod in rotation on which directors may plan. A pod that stands by offers only those in use.
func (b *backend) offered(now time.Time) int {
	open, shared := b.open(), b.sharedLoad(now)
	if b.standsBy() {
		return max(0, min(open, b.load(now))-shared)
	}
	return max(min(1, open), open-shared)
}
