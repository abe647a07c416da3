// Package capacity estimates how many requests a pod should be given, for every frontend, streamed or not.
//
// A guess may rank pods, but only evidence holds a request back: the operator's setting, the engine's configuration
// or queue, a refusal, or a measurement that more concurrency gave no more throughput.
package capacity

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/regions/slots"
)

const (
	// Unlimited is [Size.Admits] for a pod without evidence of a limit.
	Unlimited = 1 << 24

	// MinInferred is the lowest limit that neither the operator nor the engine's gauges have stated. It leaves a
	// one-slot server some work while a few clients are slow to read their responses.
	MinInferred = 4

	// maxGuess is vLLM's default limit on concurrent sequences on the largest GPUs.
	maxGuess = 1024
)

// Estimator holds the evidence on one model of one pod. The zero value has none.
type Estimator struct {
	// Room is the limit from the KV cache and from refusals. Requests beyond it do harm.
	Room slots.Limit
	// Queue is the limit from a queue inside the engine. Requests beyond it only wait.
	Queue slots.Limit

	scheduler   scheduler
	throughput  throughput
	completions completions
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
}

// Size is the estimator's result.
type Size struct {
	// Slots is the capacity that the plan and autoscalers count on.
	Slots int
	// Weight ranks the pod. It leaves out measurements, whose noise would make equal pods seem unequal.
	Weight int
	// Admits is the load at which requests are held back. It is at least Slots.
	Admits int
	// Found means that the pod was seen to be full below any stated maximum.
	Found bool
	// Shared means that Admits only keeps the pod's own queue short. An agent may use its share of it even if
	// other senders, which need not observe it, keep that queue long.
	Shared bool
}

// Size returns the pod's size.
func (e *Estimator) Size(now time.Time, g Given) Size {
	size := e.ceiling(g)
	room, queue := e.Room.Slots(Unlimited), e.Queue.Slots(Unlimited)
	fits := min(room, queue, cmp.Or(e.Queue.Batch(), Unlimited))
	size.Found = size.Found || fits < size.Slots
	size.Shared = size.Shared && fits >= size.Admits
	size.Slots = min(size.Slots, fits)
	size.Weight = min(size.Weight, fits)
	limit := min(size.Admits, queue)
	keepsBusy := limit + e.margin(now, g, limit)
	size.Admits = min(keepsBusy, room, cmp.Or(g.Configured, Unlimited))
	return size
}

// ceiling returns the size without the limits of e.Room and e.Queue.
func (e *Estimator) ceiling(g Given) Size {
	if stated := min(cmp.Or(g.Configured, g.Reported), cmp.Or(g.Reported, g.Configured)); stated > 0 {
		return Size{Slots: stated, Weight: stated, Admits: stated}
	}
	size := Size{Slots: max(g.Default, g.Guess, 2*g.Batch), Admits: Unlimited, Shared: true}
	size.Weight = cmp.Or(2*g.Batch, max(g.Guess, cmp.Or(min(g.Sibling, g.Default), g.Default)))
	switch measured := e.throughput.knee(g.Batch); {
	case g.Gauged && g.Batch > 0:
		size.Slots = withNextBatch(max(g.Batch, e.scheduler.running))
		if !e.scheduler.starved {
			size.Admits = size.Slots
		}
	case !g.Gauged && measured > 0:
		size.Slots, size.Found = withNextBatch(measured), g.Batch == 0
		size.Admits = e.throughput.admits(size.Slots)
	case g.Sibling > 0:
		// Otherwise this pod would get the whole queue that the full ones have caused.
		size.Admits = max(size.Slots, g.Sibling)
	}
	return size
}

// withNextBatch returns the limit for a pod that runs so many requests at once, with as many again waiting.
func withNextBatch(running int) int { return max(MinInferred, 2*running) }

// Guess returns twice the most requests that the pod has been seen to run at once.
func (e *Estimator) Guess() int { return max(e.Queue.Guess(), min(2*e.throughput.proven, maxGuess)) }

// Served records a request that the pod has completed. It returns the part of s.Took that was not spent in a queue that
// only measurements reveal.
func (e *Estimator) Served(now time.Time, g Given, s Sample) time.Duration {
	e.completions.add(now)
	if isStated := g.Configured > 0 || g.Reported > 0; isStated || g.Gauged || s.Took <= 0 {
		return s.Took
	}
	e.throughput.add(now, s, g.Batch)
	return e.throughput.withoutQueue(s, g.Batch)
}
