// Package regions has no code. Its subpackages implement the agent, the daemon
// in front of a region's inference servers (pods).
//
//   - agent assembles and runs the rest. Its subpackages find pods (discovery),
//     check them (probe), read their metrics (signals) and compute demand (scale).
//   - gateway accepts, authenticates and validates requests.
//   - placement owns the pool, the queues and the budgets, and decides where a
//     request goes (place): into a queue (admit), to another region (spill), or
//     to a further attempt (retry).
//   - pool assigns requests to pods (balance), and decides whether a pod gets
//     any (verdict) and how many (capacity).
//   - caches follows what the pods' prefix caches hold (prefix), estimates
//     their size (cachesize), and measures whether they keep tenants apart (saltcheck).
//   - proxy forwards requests and relays responses, and resumes those that break.
//   - engines knows how inference servers differ, and detects them (inventory).
//   - tenants meters, limits and records usage. The types and counters that
//     directors share are in internal/billing, and API keys in internal/access.
//
// The HTTP and gRPC plumbing is in internal/transport, and the scanners and
// editors of bodies are in internal/formats.
//
// # Reading order
//
//  1. internal/core defines the main types.
//  2. agent/wiring.go creates the components and connects their callbacks.
//     agent/lifecycle.go runs them, and agent/reload.go applies a new config.
//  3. A request passes through gateway, proxy, placement/place and pool.
//  4. agent/status.go publishes the region's status.
package regions
