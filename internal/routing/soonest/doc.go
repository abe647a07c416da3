// Package soonest chooses the region in which a request will finish soonest. [Choose] compares the home region, whose gateway has
// the request, with each target: a region to which that gateway may spill over. A rule either excludes a target (compare.go), or
// adds a term to a region's [Estimate] (estimate.go and eviction.go). The least total wins. A turn is one request of a
// conversation. Later turns count too, because they are fastest where the conversation is cached.
//
// A target is a helper ([Region.IsHelper]) if directors find it healthy and not slow, and the home region can send most of the
// model's requests to other regions cheaply. Only a helper is sent a request merely because its pods are faster or its caches
// emptier, or to wait in its queue. [Traffic] tells directors whether the home region can forward cheaply, and how
// much of its load is conversations. [MarkKeepers] keeps a document that many requests share from being cached in every region.
//
// The package has no clock, lock or I/O. Judge a change with "make drill-regions" and "make bench-regions".
package soonest
