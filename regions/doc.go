// Package regions defines the types that agents, gossip, directors, the DNS
// server and the simulator share: regions, pods, requests, load and clients. It
// imports only the standard library, does no I/O and reads no clock.
//
// Quantities that affect routing are integers with the unit in their type
// ([Micros], [MilliSlots], [Permille]), so that every machine computes exactly
// the same result.
//
// # Reading order
//
// The subpackages implement the agent, the daemon in front of a region's
// inference servers (pods).
//
//  1. pod.go, request.go and status.go define the main types. residency.go
//     defines the geographies in which a request can be kept.
//  2. agent/wiring.go creates the components and connects their callbacks.
//     agent/lifecycle.go runs them, and agent/reload.go applies a new config.
//  3. discovery finds pods, and internal/engines/inventory detects their
//     engines and models.
//  4. probe schedules one round of health checks per pod, and internal/pods/verdict
//     decides whether a pod gets requests. signals scrapes the pods' metrics,
//     and slots estimates their concurrency limits.
//  5. pool assigns requests to pods with an algorithm from balance.
//     pool/ejection.go ejects failing and slow pods by the rules in outlier.
//  6. gateway accepts requests, admit queues them, proxy forwards and retries
//     them, and spill chooses another region when this one has no capacity.
//  7. agent/status.go publishes the region's status. clients collects client
//     statistics for directors, and scale computes demand for autoscalers.
//
// Packages admin, livetls, override, spelling and ticket are shared with the
// director or the CLI.
package regions
