// Package conversations accounts for the memory that conversations need in the prefix caches of a model's pods. An engine's
// own gauge counts only running requests, but a conversation also needs its text to stay cached between its requests. Once
// the conversations outgrow the caches, each request evicts another conversation's history, and the pods spend their time
// reading prompts again.
//
// A [Ledger] holds the latest [Turn] of each conversation of one model. From those turns it tells what each pod
// still has cached, which pods a conversation should avoid, whether it should move to another region, and whether it must
// wait for room. The agents (gateway processes) of a region exchange their turns, so that all of them decide alike.
//
// # Terms
//
//   - A turn is one request of a conversation, together with the pause that follows the request. An own turn is one that
//     this agent received; the others were reported by its peers, the region's other agents.
//   - A context is the text of a conversation so far, which is the prompt of its latest turn. Sizes are in tokens.
//   - A block is a piece of a prompt, identified by a hash (see package prefix). Prompts that begin alike share blocks.
//   - A long turn has at least longTokens tokens. Only long turns are moved to another region or held.
//   - A conversation is active while its next turn is expected. That requires one turn to have followed another; until
//     then, a long turn is a newcomer.
//   - A turn is placed, or has a place, if a pod's cache is expected to hold its context or has room reserved for it. The place
//     is protected, so that it is not given to another turn, while the turn is queued or running and briefly afterwards.
//   - A held turn waits in the gateway, in line for one pod's cache. It is admitted when it may go on to look for a slot,
//     which is a pod's capacity to run one request.
//   - A cache's room is its size, less the protected contexts and the contexts of the held turns that are in line for it.
//   - A union is a set of turns together with the memory that they take, in which shared text counts once.
//   - A sender is the party that controls a request, usually an API key.
//
// # Reading order
//
//  1. turn.go and ledger.go: the life of a turn, and the ledger that records it.
//  2. union.go: how the memory of several turns is summed, with shared text counted once.
//  3. kept.go: how much of a prompt a pod has not evicted yet. fill.go: which pods a conversation should avoid.
//  4. move.go: how much room a conversation finds here and in other regions, and when it should move.
//     texts.go: the texts that requests share, and how much room they need.
//  5. overflow.go and hold.go: the operator's setting, and which turns wait for room.
//  6. usage.go: how full the caches are, for the region's status and for autoscalers.
//  7. peers.go and snapshot.go: the exchange of turns with peers, and with a process that replaces this one.
//
// The package has no clock, lock or I/O. Judge a change with "make scorecard" and "make test-caches".
package conversations
