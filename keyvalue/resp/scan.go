package resp

import (
	"bytes"
	"context"
	"fmt"
	"strconv"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

const (
	// enoughScanBytes ends a response to SCAN, whatever its COUNT.
	enoughScanBytes = 16 << 20
	// maxScannedShards is how many shards SCAN reads at once.
	maxScannedShards = 64
)

// scan responds with some keys, and with a cursor for the rest. Every key that exists during the whole scan is found.
func (c *client) scan(ctx context.Context, args [][]byte) {
	cursor, ok := integer(string(args[1]))
	if !ok || cursor < 0 {
		c.fail("ERR invalid cursor")
		return
	}
	pattern, count, wantsStrings := "*", int64(10), true
	for rest := args[2:]; len(rest) > 0; rest = rest[2:] {
		if len(rest) == 1 {
			c.fail("ERR syntax error")
			return
		}
		switch option := string(bytes.ToLower(rest[0])); option {
		case "match":
			pattern = string(rest[1])
		case "type":
			wantsStrings = bytes.EqualFold(rest[1], []byte("string"))
		case "count":
			if count, ok = integer(string(rest[1])); !ok {
				c.fail("ERR value is not an integer or out of range")
				return
			}
			if count < 1 {
				c.fail("ERR syntax error")
				return
			}
		default:
			c.fail("ERR syntax error")
			return
		}
	}

	c.inOneLayout(ctx, func(ctx context.Context, k *fsm.Keyspace) error {
		s := scanner{c: c, keyspace: k, pattern: []byte(pattern), at: positionOf(k, cursor)}
		if !wantsStrings {
			s.at = scanPosition{shard: k.Shards}
		}
		if err := s.run(ctx, count); err != nil {
			return err
		}

		c.out = redcon.AppendBulkInt(redcon.AppendArray(c.out, 2), s.at.cursor(k))
		c.out = s.found.appendTo(c.out)
		return nil
	})
}

// scanner collects the keys of one response to SCAN.
type scanner struct {
	c        *client
	keyspace *fsm.Keyspace
	pattern  []byte
	at       scanPosition
	found    bulkList
}

// run reads until it has found count keys, or has visited as many in full pages. It reads more shards at once while they are small.
func (s *scanner) run(ctx context.Context, count int64) error {
	shards, visited := 1, 0
	for s.at.shard < s.keyspace.Shards && int64(max(s.found.count, visited)) < count && s.found.bytes < enoughScanBytes {
		if err := s.read(ctx, shardRange(s.at.shard, min(s.at.shard+shards, s.keyspace.Shards))); err != nil {
			return err
		}

		shards = min(2*shards, maxScannedShards)
		if s.at.bookmark != 0 {
			shards = 1
			visited += maxVisited
			ctx = s.c.deadline.next()
		}
	}
	return nil
}

// read adds a page of each shard, up to the first shard that has more.
func (s *scanner) read(ctx context.Context, shards []int) error {
	k := s.keyspace
	if k.Multi() { // each page could come from another replica, which lacks the bookmark
		s.at = scanPosition{shard: s.at.shard + len(shards)}
		return s.c.listKeys(k, shards, s.pattern, &s.found)
	}

	var list []store.Command
	bookmark := s.at.bookmark
	for _, shard := range shards {
		scope := fmt.Appendln(nil, k.ID, k.Generation, k.Shards, shard)
		list = append(list, shardCommand(k, shard, "shard.keys", s.pattern, strconv.AppendInt(nil, bookmark, 10), scope))
		bookmark = 0
	}
	answers, err := s.c.readShards(ctx, list)
	if err != nil {
		return err
	}

	for i, a := range answers {
		if string(a) == nullArray { // the leader or the layout has changed, so the scan starts over
			s.at = scanPosition{}
			return nil
		}

		end, page := redcon.ReadNextRESP(a)
		s.found.add(page)
		if _, next := redcon.ReadNextRESP(a[end:]); next.Exists() {
			s.at = scanPosition{shard: shards[i], bookmark: next.Int()}
			return nil
		}
		s.at = scanPosition{shard: shards[i] + 1}
	}
	return nil
}
