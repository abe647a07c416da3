// Package cachecopy copies what a gateway knows about its pods' prefix caches between the two processes of rhumb restart,
// so that conversations keep their pods. Messages hold hashes, sizes and times, but no text and no names.
//
// The old process sends a snapshot before the new one accepts connections. While both run, they exchange their changes as
// two agents of a region do. The processes share a clock, so messages carry times, and a delay makes nothing seem younger.
package cachecopy

import (
	"encoding/json"
	"iter"
	"sync"
	"time"
)

// message is a part of a snapshot, or a list of changes. The processes may be of different releases, so a new encoding needs a new field.
type message struct {
	Pods    []PodCache `json:"pods,omitempty"`
	Entries []byte     `json:"entries,omitempty"`

	// Keys were stored in the index at KeysSince or later.
	Keys      []uint64  `json:"keys,omitempty"`
	KeysSince time.Time `json:"keys_since,omitzero"`

	// Contexts is a report of package conversations, whose ages are as of ContextsAt.
	Contexts   []byte    `json:"contexts,omitempty"`
	ContextsAt time.Time `json:"contexts_at,omitzero"`
}

func (m message) encode() []byte {
	data, _ := json.Marshal(m) // after an error, data is empty and Merge ignores it
	return data
}

// Copier writes and applies the messages of one process. It is safe for concurrent use.
type Copier struct {
	index Index
	pool  Pool
	now   func() time.Time

	mu       sync.Mutex
	reported time.Time // of the last call of Changes, or else of New
}

// New returns a Copier for an index that is still empty.
func New(index Index, pool Pool, now func() time.Time) *Copier {
	return &Copier{index: index, pool: pool, now: now, reported: now()}
}

// Snapshot returns messages that together hold all that the process knows. The index is read in sections, which bounds the
// memory for a message and the time for which requests wait.
func (c *Copier) Snapshot() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		now := c.now()
		m := message{Pods: c.pool.PodCaches(), Contexts: c.pool.AllContexts(now), ContextsAt: now}
		if !yield(m.encode()) {
			return
		}
		for start := 0; ; {
			entries, next := c.index.Entries(c.now(), start)
			if !yield(message{Entries: encodeEntries(entries)}.encode()) || next == 0 {
				return
			}
			start = next
		}
	}
}

// Changes returns a message about the requests that the process has placed or ended since the last call.
func (c *Copier) Changes() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	m := message{
		Keys:       c.index.Unshared(),
		KeysSince:  c.reported,
		Contexts:   c.pool.ReportContexts(now),
		ContextsAt: now,
	}
	c.reported = now
	return m.encode()
}

// Merge applies a message of the other process. data is empty if that process has sent none.
func (c *Copier) Merge(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	var m message
	if err := json.Unmarshal(data, &m); err != nil {
		return err
	}
	entries, err := decodeEntries(m.Entries)
	if err != nil {
		return err
	}
	now := c.now()
	for i := range m.Pods {
		m.Pods[i].Emptied = localTime(now, m.Pods[i].Emptied)
	}
	c.pool.AdoptPodCaches(m.Pods)
	c.index.AddEntries(now, entries)
	c.index.Merge(localTime(now, m.KeysSince), m.Keys)
	return c.pool.MergeContexts(localTime(now, m.ContextsAt), m.Contexts)
}

// localTime returns a message's time on this process's monotonic clock, and never later than now.
func localTime(now, sent time.Time) time.Time { return now.Add(-max(0, now.Sub(sent))) }
