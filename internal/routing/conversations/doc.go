// Package conversations accounts for the memory that conversations need in a model's prefix caches. An engine's own gauge counts
// only running requests, but a conversation also needs its context between its turns. Once the contexts exceed the caches,
// each turn evicts another conversation's history, and the pods spend their time reading.
//
// A [Ledger] holds the latest [Turn] of each conversation. It tells how full the caches are (usage.go), which pods a conversation
// should avoid (fill.go), how much room a conversation finds here and in other regions (move.go), and which wait for room (hold.go).
// The agents of a region exchange their turns
// (peers.go), so that they decide alike.
//
// The package has no clock, lock or I/O. Judge a change with "make scorecard" and "make test-caches".
package conversations
