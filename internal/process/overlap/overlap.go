// Package overlap describes what a restart needs from an agent while two processes run the same gateway.
package overlap

import (
	"encoding/json"
	"iter"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Gateway is an agent outside any fleet. Its methods are safe for concurrent use.
type Gateway interface {
	// Acquire reads the usage and limits files, and makes this process their writer. Until then, records wait in memory.
	Acquire() error
	// Release saves and closes those files. After an error, call Acquire.
	Release() error

	// Report returns what has changed since the last call. With whole, it adds all lasting counts.
	Report(whole bool) Update
	// CacheSnapshot returns where recent prompts were sent, in parts for [Update.CachePart].
	CacheSnapshot() iter.Seq[[]byte]
	// TakeRecords removes the usage records that wait in memory.
	TakeRecords() []usage.Record
	// NoteLostRecords makes usage reports warn that the other process has not sent all its records since that time.
	NoteLostRecords(since time.Time)
	// Merge applies the other process's update.
	Merge(*Update)

	// Retire makes each connection's next response its last.
	Retire()
	Activity() Activity
	// BeforeClose sets a function that runs after the last request, while the files are open. Call it before the agent runs.
	BeforeClose(func() error)
}

// Activity is what keeps a gateway from stopping.
type Activity struct {
	Requests, Connections int
	Loads                 []core.PodLoad
	// Limit is how long a shutdown waits for them.
	Limit time.Duration
}

// Update is what the two processes tell each other. They may be of different releases, so fields can only be added.
type Update struct {
	// Agent is the sender's name.
	Agent string `json:"agent"`
	// Counts holds the counts for limits, by ledger. Merging them twice changes nothing.
	Counts map[string]Counts `json:"counts"`
	// Serving is the number of pods that take requests, for each model that has any.
	Serving map[core.ModelName]int `json:"serving"`
	// CacheChanges says where prompts were sent since the last update. Like CachePart, it is decoded separately, so that damage
	// cannot fail a restart.
	CacheChanges json.RawMessage `json:"cache_changes,omitempty"`

	// Only the old process sends these.
	Loads     []core.PodLoad  `json:"loads,omitempty"`
	Records   []usage.Record  `json:"records,omitempty"`
	CachePart json.RawMessage `json:"cache_part,omitempty"`
}

// Counts is the news of one [quota.Ledger].
type Counts struct {
	Messages []quota.Message `json:"messages,omitempty"`
	Lasting  []quota.Entry   `json:"lasting,omitempty"`
}
