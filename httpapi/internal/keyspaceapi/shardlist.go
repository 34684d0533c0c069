package keyspaceapi

import (
	"encoding/binary"
	"fmt"

	"github.com/zeebo/xxh3"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// listShards responds with a page of a keyspace's shards. Its ETag is that of the whole map, so a reader watches one page
// for all, and can tell whether its pages belong together.
func listShards(c *api.Call) error {
	p, err := c.Page()
	if err != nil {
		return err
	}

	var revisions mapRevisions
	return api.ShowRevised(c, findKeyspace, revisions.of, func(k *fsm.Keyspace) error { return shardPage(c, p, c.LastRead, k) })
}

func shardPage(c *api.Call, p api.Page, s *fsm.State, k *fsm.Keyspace) error {
	rows := func(yield func(string, *fsm.ShardView) bool) {
		for n, v := range s.ViewShards(k) {
			if !yield(fmt.Sprintf("%05d", n), v) {
				return
			}
		}
	}
	owner := c.Query.Get("owner")
	onlyPinned := c.Query.Flag("pinned")
	keep := func(v *fsm.ShardView) bool {
		hasOwner := owner == "" || v.Owner == owner || v.Node == owner
		return hasOwner && (v.Pin != "" || !onlyPinned)
	}
	return api.ListPage(c, p, rows, func(key string) bool { return key <= p.After }, keep)
}

// mapRevisions computes the revisions of one keyspace's shard map. It remembers the last one, because most entries of
// the log, which wake a blocking read, change none of the map's tables.
type mapRevisions struct {
	tables   [6]uint64
	revision uint64
}

// of returns a hash of the map, which is the same on all nodes.
func (m *mapRevisions) of(s *fsm.State, k *fsm.Keyspace) uint64 {
	tables := [6]uint64{k.Revision, s.Shards.Digest(), s.Instances.Digest(), s.Replicas.Digest(), s.Stores.Digest(), s.Nodes.Digest()}
	if m.revision != 0 && tables == m.tables {
		return m.revision
	}

	sum := k.Revision
	var b []byte
	for _, v := range s.ViewShards(k) {
		b = binary.AppendUvarint(b[:0], v.Epoch)
		b = appendTexts(b, v.State, v.Owner, v.Address, v.Node, v.Next, v.Pin)
		b = appendTexts(b, v.InSync...)
		b = appendTexts(b, v.Target...)
		sum = xxh3.HashSeed(b, sum)
	}

	m.tables = tables
	m.revision = sum>>12 | 1 // other languages read numbers of 53 bits, and 0 is none
	return m.revision
}

// appendTexts appends a list of texts so that different lists give different bytes.
func appendTexts(b []byte, texts ...string) []byte {
	for _, text := range texts {
		b = append(b, text...)
		b = append(b, 0)
	}
	return append(b, 1)
}
