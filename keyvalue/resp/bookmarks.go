package resp

import (
	"math/rand/v2"
	"strings"
	"sync"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

const (
	// maxBookmarks bounds the bookmarks of a node. Each has a key, so they take 16 MiB at most.
	maxBookmarks = 4096
	// bookmarkIDs is the number of IDs that a cursor can hold.
	bookmarkIDs = inShardCursor / cursorPositions
)

// bookmarks has the keys at which scans continue inside a shard, because a numeric cursor cannot hold a key. The shard's
// leader keeps them, so a client may send each SCAN to another node.
type bookmarks struct {
	mu   sync.Mutex
	byID *simplelru.LRU[bookmarkID, bookmark]
}

// bookmarkID is valid only in its scope, which names a shard of one layout. Its number is random, and never 0.
type bookmarkID struct {
	scope  string
	number int64
}

type bookmark struct {
	key      string
	previous int64 // the number of the same scan's bookmark before it
}

func newBookmarks() *bookmarks {
	byID, _ := simplelru.NewLRU[bookmarkID, bookmark](maxBookmarks, nil) // the size is positive
	return &bookmarks{byID: byID}
}

// add remembers the key at which a scan continues after the page of a bookmark, and returns the new number.
func (b *bookmarks) add(after bookmarkID, key string) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()

	id := bookmarkID{strings.Clone(after.scope), 1 + rand.Int64N(bookmarkIDs-1)}
	b.byID.Add(id, bookmark{strings.Clone(key), after.number})
	return id.number
}

// resume returns a bookmark's key; "" for the number 0. The bookmark stays, because the request may be repeated. The one before it
// is dropped, so that a fast scan does not push out the bookmarks of slow ones.
func (b *bookmarks) resume(id bookmarkID) (key string, isKnown bool) {
	if id.number == 0 {
		return "", true
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	found, isKnown := b.byID.Get(id)
	b.byID.Remove(bookmarkID{id.scope, found.previous})
	return found.key, isKnown
}
