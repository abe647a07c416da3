// Package capacity decides how many requests a pod is given, and what it has proven, for every frontend, streamed or not.
//
// A limit comes from the operator's setting, the engine's configuration or queue, a refusal, or a measurement that more
// concurrency gave no more throughput. Without one, a window opens for as long as nothing seems to wait in the pod.
package capacity

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/regions/slots"
)

const (
	// Unlimited is [Size.Admits] for a pod that keeps its own queue.
	Unlimited = 1 << 24

	// MinInferred is the lowest limit that neither the operator nor the engine's gauges have stated. It leaves a
	// one-slot server some work while a client is slow to read its response.
	MinInferred = 2

	// maxGuess is vLLM's default limit on concurrent sequences on the largest GPUs.
	maxGuess = 1024

	// smallGuess is the first guess for a small engine. Ollama's releases run one to four requests by default.
	smallGuess = 4
)

// Estimator holds the evidence on one model of one pod. The zero value has none.
type Estimator struct {
	// Refusals is the limit from requests that the pod has refused as full.
	Refusals slots.Limit
	// Queue is the limit from a queue inside the engine. Requests beyond it only wait.
	Queue slots.Limit

	memory      slots.Limit
	gauges      gauges
	scheduler   scheduler
	throughput  throughput
	completions completions
	window      window
	proof       proof

	mostReported int // the highest count of running requests in the gauges
}

// Given is what is known about a pod without watching it. Zero fields are unknown.
type Given struct {
	Configured int // the operator's maximum
	Reported   int // the engine's maximum
	Batch      int // the requests that Triton's scheduler runs at once, by its configuration
	// Default is the size assumed without any of those, at least 1. Guess is the highest [Estimator.Guess] among the
	// model's pods.
	Default, Guess int
	// Sibling is a limit that was recently found for a pod of the same model.
	Sibling int
	// Gauged means that the pod reports its queue, which makes measurements unnecessary.
	Gauged bool
	// Silent means that the pod holds requests, and has shown no output for some seconds.
	Silent bool
	// Small means that the engine is of a kind that runs few requests at once.
	Small bool
	// OwnQueue means that the engine's queue has priorities or a policy, which act only on the requests that it holds.
	OwnQueue bool
}

// stated returns the lower of the operator's and the engine's maximum, or 0.
func (g *Given) stated() int {
	return min(cmp.Or(g.Configured, g.Reported), cmp.Or(g.Reported, g.Configured))
}

// Basis is what a size rests on.
type Basis uint8

// The bases of a size.
const (
	Guessed Basis = iota
	Stated        // by the operator, the engine or its configuration
	Found         // the pod was seen to be full below any stated maximum
)

// Size is the estimator's result.
type Size struct {
	// Slots is the capacity by which traffic is planned.
	Slots int
	// Weight ranks the pod. It leaves out measurements, whose noise would make equal pods seem unequal.
	Weight int
	// Admits is the load at which requests are held back. It is at least Slots.
	Admits int
	Basis  Basis
	// Shared means that Admits only keeps the pod's own queue short. An agent may use its share of it even if
	// other senders, which need not observe it, keep that queue long.
	Shared bool
}

// Size returns the pod's size.
func (e *Estimator) Size(now time.Time, g Given) Size {
	size := e.ceiling(now, g)
	refusals, memory, queue := e.Refusals.Slots(Unlimited), e.memory.Slots(Unlimited), e.Queue.Slots(Unlimited)
	fits := min(refusals, memory, queue, cmp.Or(e.Queue.Batch(), Unlimited))
	if fits < size.Slots {
		size.Slots, size.Basis = fits, Found
	}
	size.Shared = size.Shared && fits >= size.Admits
	size.Weight = e.weight(g, size.Weight, fits)
	limit := min(size.Admits, queue)
	keepsBusy := min(limit+e.margin(now, g), memory)
	keepsBusy += e.dipMargin(g, keepsBusy)
	size.Admits = min(max(keepsBusy, e.gauges.beyond(now)), refusals, cmp.Or(g.Configured, Unlimited))
	if g.OwnQueue && g.Configured == 0 {
		size.Admits = Unlimited
	}
	return size
}

// ceiling returns the size without the limits from refusals, memory and a queue.
func (e *Estimator) ceiling(now time.Time, g Given) Size {
	if stated := g.stated(); stated > 0 {
		return Size{Slots: stated, Weight: stated, Admits: stated, Basis: Stated}
	}
	if g.Small {
		g.Default = min(g.Default, smallGuess)
	}
	size := Size{Slots: max(g.Default, g.Guess, 2*g.Batch), Shared: true}
	size.Weight = cmp.Or(2*g.Batch, max(g.Guess, cmp.Or(min(g.Sibling, g.Default), g.Default)))
	switch measured := e.throughput.knee(g.Batch); {
	case g.Gauged && g.Batch > 0:
		size.Slots = withNextBatch(max(g.Batch, e.scheduler.running))
		if !e.scheduler.starved {
			size.Admits, size.Basis = size.Slots, Stated
		}
	case !g.Gauged && measured > 0 && !e.proof.isByStreams():
		size.Slots, size.Basis = withNextBatch(measured), Found
		size.Admits = e.throughput.admits(size.Slots)
		if g.Batch > 0 {
			size.Basis = Stated
		}
	case e.proof.Full:
		size.Slots, size.Admits, size.Basis = e.proof.Running, e.proof.admits(now), Found
	case g.Sibling > 0:
		// With an open window, this pod would get the whole queue that the full ones have caused.
		size.Admits = max(size.Slots, g.Sibling)
	}
	size.Admits = cmp.Or(size.Admits, max(size.Slots, e.window.size))
	return size
}

// withNextBatch returns the limit for a pod that runs so many requests at once, with as many again waiting.
func withNextBatch(running int) int { return max(MinInferred, 2*running) }

// Guess returns twice the most requests that the pod has been seen to run at once.
func (e *Estimator) Guess() int {
	return max(e.Queue.Guess(), min(2*max(e.throughput.proven, e.proof.Running), maxGuess))
}

// Served records a request that the pod has completed. It returns the part of s.Took that was not spent in a queue that
// only measurements reveal.
func (e *Estimator) Served(now time.Time, g Given, s Sample) time.Duration {
	e.completions.add(now)
	if g.stated() > 0 || g.Gauged || s.Took <= 0 {
		e.proof.ran(1)
		return s.Took
	}
	t := &e.throughput
	before := t.knee(g.Batch)
	t.add(now, s, g.Batch)
	if !s.Streamed {
		e.proof.ran(t.running.value())
	}
	switch knee := t.knee(g.Batch); {
	case e.proof.isByStreams():
	case knee == 0 && before > 0:
		e.proof.Full = false
	case knee > 0 && s.Position > knee:
		e.proof.filled(now, min(e.proof.Running, t.running.value()))
	}
	return t.withoutQueue(s, g.Batch)
}
