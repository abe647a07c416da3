// Package core defines the types that agents, gossip, directors and drills
// share. It imports only the standard library, does no I/O and reads no clock.
//
//   - pod.go, request.go and status.go define a pod, a client's request, and the
//     status that an agent gossips. snapshot.go merges statuses by region.
//   - query.go is the state of the search for a request's destination, and
//     outcome.go the way in which an attempt ended.
//   - client.go groups clients by location, and residency.go defines the
//     geographies in which a request can be kept.
//
// Quantities that affect routing are integers with the unit in their type
// ([Micros], [MilliSlots], [Permille]), so that every machine computes exactly
// the same result.
package core
