package resp

import (
	"context"
	"maps"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// maxWatched is how many keys a connection may watch.
const maxWatched = 1000

// watches are the keys that a connection watches. Leaders keep nothing for them, so they survive a change of leader.
type watches struct {
	// marks has what the leader has returned for each key; nil while its WATCH has not succeeded.
	marks map[string][]byte
	// incomplete is set if a key could not even be recorded.
	incomplete bool
	// keyspace is as it was at the first mark.
	keyspace *fsm.Keyspace
	// mixed is set if a WATCH has found another keyspace or layout.
	mixed bool
}

// expectWatch records the keys of a WATCH before it can be refused. Otherwise a transaction that is pipelined behind
// a failed WATCH would run unguarded.
func (c *client) expectWatch(keys [][]byte) {
	if c.watches == nil {
		c.watches = &watches{marks: map[string][]byte{}}
	}

	w := c.watches
	for _, key := range keys {
		_, known := w.marks[string(key)]
		switch {
		case known:
		case c.rights == nil || len(key) > fsm.MaxKey || len(w.marks) == maxWatched:
			w.incomplete = true
		default:
			w.marks[string(key)] = nil
		}
	}
}

func watch(c *client, ctx context.Context, args [][]byte) {
	if c.transaction != nil {
		c.fail("ERR WATCH inside MULTI is not allowed")
		return
	}
	w := c.watches
	if w.incomplete {
		c.fail("ERR at most %d keys of at most %d bytes can be watched; send UNWATCH", maxWatched, fsm.MaxKey)
		return
	}
	k := c.row(ctx)
	if k == nil {
		return
	}

	keys := slices.DeleteFunc(args[1:], func(key []byte) bool { return w.marks[string(key)] != nil }) // the first mark counts
	shards, err := shardsOf(nil, k, keys)
	if err != nil {
		c.out = AppendProblem(c.out, err)
		return
	}
	if w.keyspace == nil {
		w.keyspace = k
	}
	w.mixed = w.isOutdated(k)

	// Keys of several shards are refused by EXEC. After an error here, clients would return the connection to their
	// pool without UNWATCH.
	if len(slices.Compact(shards)) != 1 || c.markKeys(ctx, k, keys) {
		c.out = redcon.AppendOK(c.out)
	}
}

// markKeys gets the marks of keys in one shard, or reports the failure to the client.
func (c *client) markKeys(ctx context.Context, k *fsm.Keyspace, keys [][]byte) (ok bool) {
	mark := pinned(store.Command{Keyspace: k.ID, Key: string(keys[0]), Text: Encode(markCommand, keys...), Reads: true}, k)
	// Reading a value that has expired deletes it. That must come before the mark, or it would count as a change.
	read := mark
	read.Text = Encode("exists", keys...)

	answer := c.s.cfg.Store.Do(ctx, c.keyspace, read, mark)[1]
	if answer.IsOutdated { // EXEC returns nil, and the client begins again
		c.watches.mixed = true
		return true
	}
	if hasFailed(answer) {
		c.answer(answer)
		return false
	}

	for i, raw := range stringsOf(answer.Text) {
		c.watches.marks[string(keys[i])] = raw
	}
	return true
}

// stringsOf returns the items of a list of strings.
func stringsOf(response []byte) (items [][]byte) {
	_, list := redcon.ReadNextRESP(response)
	list.ForEach(func(item redcon.RESP) bool {
		items = append(items, item.Data)
		return true
	})
	return items
}

func unwatch(c *client, _ context.Context, _ [][]byte) {
	c.watches = nil
	c.out = redcon.AppendOK(c.out)
}

func (w *watches) keys() []string { return slices.Sorted(maps.Keys(w.marks)) }

// isOutdated reports whether the keys were marked in another keyspace, or in another layout.
func (w *watches) isOutdated(k *fsm.Keyspace) bool {
	return w.mixed || (w.keyspace != nil && !w.keyspace.HasSameShards(k))
}

// encode returns the keys with their marks, as a block carries them, and false if a WATCH has failed.
func (w *watches) encode() (raw []byte, ok bool) {
	for key, mark := range w.marks {
		if mark == nil {
			return nil, false
		}
		raw = append(replica.AppendText(raw, key), mark...)
	}
	return raw, !w.incomplete
}
