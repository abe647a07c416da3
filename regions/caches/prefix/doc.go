// Package prefix remembers where prompts were sent, so that a request can go to the pod or region whose KV cache probably
// holds the start of its prompt. It stores only hashes, never text, and has no clock or I/O. Only the [Index] has a lock.
//
// # Reading order
//
//  1. hasher.go: how a prompt is divided into blocks and hashed.
//  2. index.go: the record of which pod or region was sent which blocks. owner.go keeps one sender from filling it, and
//     hints.go finds a prompt's holders in a large pool.
//  3. match.go: what a lookup finds, and what that means for a request.
//  4. retention.go: how long engines keep what they were sent, learned from their reports.
//  5. recent.go and sharedtext.go: the text that a pod has in use, and the text with which many conversations begin.
//  6. copy.go: the transfer of an index to the process that replaces this one.
package prefix
