package agent

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/regions/caches/prefix"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// This file copies what a gateway knows about its pods' prefix caches between the two processes of rhumb restart, so that
// conversations keep their pods. Messages hold hashes, sizes and times, but no text and no names.
//
// The old process sends a snapshot before the new one accepts connections. While both run, they exchange their changes as
// two agents of a region do. The processes share a clock, so messages carry times, and a delay makes nothing seem younger.

// cacheMessage is a part of a snapshot, or a list of changes. The processes may be of different releases, so a new encoding needs a new field.
type cacheMessage struct {
	Pods    []pool.PodCache `json:"pods,omitempty"`
	Entries []byte          `json:"entries,omitempty"`

	// Keys were stored in the index at KeysSince or later.
	Keys      []uint64  `json:"keys,omitempty"`
	KeysSince time.Time `json:"keys_since,omitzero"`

	// Contexts is a report of package conversations, whose ages are as of ContextsAt.
	Contexts   []byte    `json:"contexts,omitempty"`
	ContextsAt time.Time `json:"contexts_at,omitzero"`
}

func (m cacheMessage) encode() []byte {
	data, _ := json.Marshal(m) // after an error, data is empty and Merge ignores it
	return data
}

// cacheCopier writes and applies the messages of one process. It is safe for concurrent use.
type cacheCopier struct {
	index *prefix.Index
	pool  *pool.Pool
	now   func() time.Time

	mu       sync.Mutex
	reported time.Time // of the last call of Changes, or else of newCacheCopier
}

// newCacheCopier returns a cacheCopier for an index that is still empty.
func newCacheCopier(index *prefix.Index, pods *pool.Pool, now func() time.Time) *cacheCopier {
	return &cacheCopier{index: index, pool: pods, now: now, reported: now()}
}

// Snapshot returns messages that together hold all that the process knows. The index is read in sections, which bounds the
// memory for a message and the time for which requests wait.
func (c *cacheCopier) Snapshot() iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		now := c.now()
		m := cacheMessage{Pods: c.pool.PodCaches(), Contexts: c.pool.AllConversations(now), ContextsAt: now}
		if !yield(m.encode()) {
			return
		}
		for start := 0; ; {
			entries, next := c.index.Entries(c.now(), start)
			if !yield(cacheMessage{Entries: encodeEntries(entries)}.encode()) || next == 0 {
				return
			}
			start = next
		}
	}
}

// Changes returns a message about the requests that the process has placed or ended since the last call.
func (c *cacheCopier) Changes() []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	m := cacheMessage{
		Keys:       c.index.Unshared(),
		KeysSince:  c.reported,
		Contexts:   c.pool.ReportConversations(now),
		ContextsAt: now,
	}
	c.reported = now
	return m.encode()
}

// Merge applies a message of the other process. data is empty if that process has sent none.
func (c *cacheCopier) Merge(data []byte) error {
	if len(data) == 0 {
		return nil
	}
	var m cacheMessage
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
	return c.pool.MergeConversations(localTime(now, m.ContextsAt), m.Contexts)
}

// localTime returns a message's time on this process's monotonic clock, and never later than now.
func localTime(now, sent time.Time) time.Time { return now.Add(-max(0, now.Sub(sent))) }

// entryBytes is the size of an encoded prefix.CopiedEntry, whose fields are in order and little-endian.
const entryBytes = 8 + 4 + 1

func encodeEntries(entries []prefix.CopiedEntry) []byte {
	data := make([]byte, 0, len(entries)*entryBytes)
	for _, e := range entries {
		data = binary.LittleEndian.AppendUint64(data, e.Key)
		data = binary.LittleEndian.AppendUint32(data, e.Stored)
		data = append(data, e.Owner)
	}
	return data
}

func decodeEntries(data []byte) ([]prefix.CopiedEntry, error) {
	if len(data)%entryBytes != 0 {
		return nil, fmt.Errorf("the index entries have %d bytes, which is not a multiple of %d", len(data), entryBytes)
	}
	entries := make([]prefix.CopiedEntry, 0, len(data)/entryBytes)
	for encoded := range slices.Chunk(data, entryBytes) {
		entries = append(entries, prefix.CopiedEntry{
			Key:    binary.LittleEndian.Uint64(encoded),
			Stored: binary.LittleEndian.Uint32(encoded[8:]),
			Owner:  encoded[12],
		})
	}
	return entries, nil
}
