package luascript

import (
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Cache keeps the most recently used values, up to a number and a total size. It is safe for concurrent use.
type Cache[V any] struct {
	mu       sync.Mutex
	entries  *simplelru.LRU[string, cacheEntry[V]]
	bytes    int
	maxBytes int
}

type cacheEntry[V any] struct {
	value V
	bytes int
}

// NewCache returns an empty cache. maxEntries must be positive.
func NewCache[V any](maxEntries, maxBytes int) *Cache[V] {
	c := &Cache[V]{maxBytes: maxBytes}
	c.entries, _ = simplelru.NewLRU(maxEntries, func(_ string, evicted cacheEntry[V]) { c.bytes -= evicted.bytes })
	return c
}

// Add stores a value of the given size, unless the key has one.
func (c *Cache[V]) Add(key string, value V, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if _, found := c.entries.Get(key); found {
		return
	}

	c.entries.Add(key, cacheEntry[V]{value, bytes})
	c.bytes += bytes
	for c.bytes > c.maxBytes {
		c.entries.RemoveOldest()
	}
}

// Get returns the value of a key.
func (c *Cache[V]) Get(key string) (value V, found bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	entry, found := c.entries.Get(key)
	return entry.value, found
}

// Clear removes all values.
func (c *Cache[V]) Clear() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.entries.Purge()
}
