// Package series caches the series of labeled metrics that every request updates. client_golang
// validates and hashes all label values on each lookup, which costs several times more.
package series

import "sync"

// Cache maps label values to series that are never deleted. It is safe for concurrent use.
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
