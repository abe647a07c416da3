// Package regions defines the types that agents, gossip, directors, the DNS
// server and the simulator share: regions, pods, requests, load and clients. It
// imports only the standard library, does no I/O and reads no clock.
//
// Quantities that affect routing are integers with the unit in their type
// ([Micros], [MilliSlots], [Permille]), so that every machine computes exactly
// the same result.
//
// # Layout
//
// The subpackages implement the agent, the daemon in front of a region's
// inference servers (pods).
//
//   - agent assembles and runs the rest. Its subpackages find pods (discovery),
//     check them (probe), read their metrics (signals) and compute demand (scale).
//   - gateway accepts, authenticates and validates requests.
//   - placement decides where a request goes (place): into a queue (admit), to
//     another region (spill), or to a further attempt (retry).
//   - pool assigns requests to pods (balance), and decides whether a pod gets
//     any (verdict) and how many (capacity).
//   - caches follows what the pods' prefix caches hold (prefix), estimates
//     their size (cachesize), and measures whether they keep tenants apart (saltcheck).
//   - proxy forwards requests and relays responses, and resumes those that break.
//   - engines knows how inference servers differ, and detects them (inventory).
//   - tenants meters, limits and records usage. The types and counters that
//     directors share are in internal/billing, and API keys in internal/access.
//   - transport holds the HTTP and gRPC plumbing, and formats the scanners and
//     editors of bodies.
//
// # Reading order
//
//  1. pod.go, request.go and status.go define the main types. residency.go
//     defines the geographies in which a request can be kept.
//  2. agent/wiring.go creates the components and connects their callbacks.
//     agent/lifecycle.go runs them, and agent/reload.go applies a new config.
//  3. A request passes through gateway, proxy, placement/place and pool.
//  4. agent/status.go publishes the region's status.
package regions
