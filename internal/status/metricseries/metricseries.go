// Package metricseries caches the series of labeled metrics, and deletes those whose subject no longer exists.
package metricseries

import (
	"maps"
	"slices"
	"sync"
)

// Cache maps label values to the series that every request updates. client_golang validates and hashes all label values
// on each lookup, which costs several times more. It is safe for concurrent use.
type Cache[K comparable, V any] struct {
	find func(K) V
	mu   sync.RWMutex
	all  map[K]V
}

// NewCache returns a Cache that calls find the first time that it sees a key.
func NewCache[K comparable, V any](find func(K) V) *Cache[K, V] {
	return &Cache[K, V]{find: find, all: map[K]V{}}
}

// Get returns the series for a key.
func (c *Cache[K, V]) Get(key K) V {
	c.mu.RLock()
	v, ok := c.all[key]
	c.mu.RUnlock()
	if ok {
		return v
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	v = c.find(key)
	c.all[key] = v
	return v
}

// Forget drops the matching entries. Call it after their series were deleted; see [Sweeper.OnEnd].
func (c *Cache[K, V]) Forget(matches func(K) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.all, func(key K, _ V) bool { return matches(key) })
}

// All returns a copy of all entries.
func (c *Cache[K, V]) All() map[K]V {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return maps.Clone(c.all)
}

// Keys returns the keys of all entries.
func (c *Cache[K, V]) Keys() []K {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return slices.Collect(maps.Keys(c.all))
}
