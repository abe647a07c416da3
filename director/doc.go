// Package director decides which region serves each client. It does no I/O, reads no clock and starts no
// goroutine, so the daemon and the simulator run the same code.
//
// [Judge] derives each region's health from statuses and probes. [Plan] turns health, load and latency into a
// routing [Table]. [Decide] looks up one client in that table.
//
// A cell is a group of clients that are planned together, usually a country. A slot is capacity for one
// concurrent request. A client prefix (a "unit" in the API) is a /24 or /48. The apex is the zone's own name,
// which stands for all models.
//
// # Reading order
//
//  1. inputs.go, control.go, basis.go: the planner's inputs and the state carried between plans.
//  2. health.go, quorum.go, holddown.go, cutoff.go: region health, agreement among directors, flap damping, and a director
//     that is cut off.
//  3. plan.go, demand.go, flow.go: assigning demand to regions. Corrections are in failing.go, slowdown.go,
//     shedding.go, speed.go and deviation.go, per-host rules in host.go. apex.go and apex_split.go derive the apex from
//     the models' plans. pooling.go finds the regions whose gateways move the load themselves.
//  4. table.go, row.go, failover.go, rotation.go, exploration.go: the routing table.
//  5. ttl.go: when an answer's TTL is below the configured one.
//  6. decide.go, explain.go: lookups and their explanations.
//  7. spill.go, rehome.go: where gateways spill over, and which connections they close.
//  8. diverted.go, headroom.go: the figures that autoscalers follow.
//
// # Subpackages
//
//   - Daemon: node (start at planloop.go; config reload is in reload.go), redirect, adminapi, acme, journal.
//   - Planning: controller, mincostflow (its solver), policy.
//   - Inputs: clientstats, geo, latency, capacitycap.
//   - Change safety: impact (of a configuration), preflight (of an override), shadow (comparison with another DNS service).
package director
