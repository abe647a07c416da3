// Package roster keeps the cost of a fleet independent of the number of its idle names.
//
// A status has an entry for each model with a state of its own. The agent's other names, its LoRA adapters and most of
// its idle models, are followers: each shares the entry of a leader. A roster lists them. The status has only the
// roster's hash, so a roster is sent when it changes, and any member can pass it on.
//
// The package does no I/O.
//
//   - roster.go: the list and its encoding; listing.go: the description of all models that travels with it.
//   - fold.go: an agent divides its names between its status and its roster; busiest.go selects the models in use.
//   - library.go: a member collects the rosters that statuses refer to.
//   - index.go: the followers of all regions, in classes that can share a plan.
//   - view.go: the few followers that the planner needs, added to a snapshot.
package roster
