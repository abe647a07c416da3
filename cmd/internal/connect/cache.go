package connect

import (
	"context"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// maxCached bounds the entries of a cache, whose keys come from clients.
const maxCached = 4096

// retryFetchAfter is the pause after a failed fetch.
const retryFetchAfter = time.Second

// fetcher returns a value and how long it is fresh.
type fetcher[V any] func(context.Context) (V, time.Duration, error)

// cache keeps the last good value per key, and refreshes it in the background when it is used after its
// lifetime. Only a request for a key that has no value waits.
type cache[K comparable, V any] struct {
	spawn   func(func(context.Context))
	mu      sync.Mutex
	entries *lru.Cache[K, *entry[V]]
}

// entry is guarded by the cache's lock.
type entry[V any] struct {
	value    V
	good     bool  // value is set
	err      error // of the latest fetch
	fetched  time.Time
	due      time.Time
	fetching chan struct{} // closed when the running fetch ends; nil if there is none
}

func newCache[K comparable, V any](spawn func(func(context.Context))) *cache[K, V] {
	entries, _ := lru.New[K, *entry[V]](maxCached) // fails only for a size below 1
	return &cache[K, V]{spawn: spawn, entries: entries}
}

// anyAge is the maxAge of a request that can do without a current value.
const anyAge = 0

// get returns the last good value if it is younger than maxAge, or else the error of the latest fetch. With anyAge, once a
// fetch has timed out, get does not wait for the next, so that a source that hangs delays no later request.
func (c *cache[K, V]) get(ctx context.Context, key K, maxAge time.Duration, fetch fetcher[V]) (V, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e, ok := c.entries.Get(key)
	if !ok {
		e = new(entry[V])
		c.entries.Add(key, e)
	}
	if maxAge != anyAge && time.Since(e.fetched) >= maxAge {
		e.good = false
		e.due = time.Time{}
	}
	if e.fetching == nil && !time.Now().Before(e.due) {
		e.fetching = make(chan struct{})
		c.spawn(func(ctx context.Context) { c.refresh(ctx, e, fetch) })
	}
	worthWaiting := maxAge != anyAge || !link.TimedOut(e.err)
	if done := e.fetching; !e.good && done != nil && worthWaiting {
		c.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	switch {
	case e.good:
		return e.value, nil
	case e.err == nil:
		return e.value, ctx.Err()
	default:
		return e.value, e.err
	}
}

func (c *cache[K, V]) refresh(ctx context.Context, e *entry[V], fetch fetcher[V]) {
	value, lifetime, err := fetch(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if e.err = err; err == nil {
		e.value, e.good = value, true
		e.fetched = time.Now()
	}
	e.due = time.Now().Add(max(lifetime, retryFetchAfter))
	close(e.fetching)
	e.fetching = nil
}
