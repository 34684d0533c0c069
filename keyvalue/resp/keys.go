package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// One step of FLUSHDB, KEYS or SCAN visits so many keys of a shard, with so many bytes. Deleted keys count too.
const (
	maxVisited      = 10_000
	maxVisitedBytes = 1 << 20
)

// maxListedBytes bounds the response to KEYS or MGET. It is checked after each step.
const maxListedBytes = 256 << 20

// shardCommands work on a whole shard. Clients do not know them.
var shardCommands = []command{
	{name: "shard.keys", reads: true, run: shardKeys},
	{name: "shard.size", reads: true, run: func(x *exec) { x.int(int64(x.Count())) }},
	{name: "shard.flush", run: shardFlush},
}

// page returns the live keys that one step finds from a key on, and the key at which the next step begins; "" at the shard's end.
func (x *exec) page(from string) (keys []string, next string) {
	visited, bytes := 0, 0
	x.ScanKeys(from, func(key string, isLive bool) bool {
		if visited >= maxVisited || bytes >= maxVisitedBytes {
			next = key
			return false
		}

		visited++
		bytes += len(key)
		if isLive {
			keys = append(keys, key)
		}
		return true
	})
	return keys, next
}

// shardKeys responds with a list of the matching keys. If the shard has more, the place to continue follows the list.
//
//	shard.keys PATTERN KEY            → a page, and the next key
//	shard.keys PATTERN BOOKMARK SCOPE → a page, and the next bookmark; nil if the bookmark is unknown
func shardKeys(x *exec) {
	if len(x.args) > 2 {
		keysAtBookmark(x)
		return
	}

	keys, next := x.page(x.args[1])
	x.matching(keys)
	if next != "" {
		x.text(next)
	}
}

func keysAtBookmark(x *exec) {
	number, _ := integer(x.args[1])
	id := bookmarkID{scope: x.args[2], number: number}
	from, isKnown := x.bookmarks.resume(id)
	if !isKnown {
		x.out = append(x.out, nullArray...)
		return
	}

	keys, next := x.page(from)
	x.matching(keys)
	if next != "" {
		x.int(x.bookmarks.add(id, next))
	}
}

// matching responds with the keys that match the pattern in the first argument.
func (x *exec) matching(keys []string) {
	keys = slices.DeleteFunc(keys, func(key string) bool { return !matches(x.args[0], key) })
	x.out = redcon.AppendArray(x.out, len(keys))
	for _, key := range keys {
		x.text(key)
	}
}

// shardFlush deletes the page of keys that begins at its argument. It responds with their number, and then with
// the next key, which is "" at the shard's end.
func shardFlush(x *exec) {
	keys, next := x.page(x.args[0])
	for _, key := range keys {
		x.Delete(key)
	}

	x.int(int64(len(keys)))
	x.text(next)
}

// shardRange returns the numbers of the shards from one up to, but without, another.
func shardRange(from, to int) (shards []int) {
	for n := from; n < to; n++ {
		shards = append(shards, n)
	}
	return shards
}

// shardCommand returns a command for a whole shard.
func shardCommand(k *fsm.Keyspace, shard int, name string, args ...[]byte) store.Command {
	return pinned(store.Command{Keyspace: k.ID, Shard: shard, Text: Encode(name, args...), Reads: commands[name].reads}, k)
}

// inShards returns the same command for each of some shards.
func inShards(k *fsm.Keyspace, shards []int, name string, args ...[]byte) (list []store.Command) {
	for _, n := range shards {
		list = append(list, shardCommand(k, n, name, args...))
	}
	return list
}

// errOutdated says that the layout has changed during a read of several shards.
var errOutdated = errors.New("the keyspace was resharded")

// readShards returns the answers to commands that read whole shards.
func (c *client) readShards(ctx context.Context, list []store.Command) ([][]byte, error) {
	answers := c.s.cfg.Store.Do(ctx, c.keyspace, list...)
	for _, a := range answers {
		if a.IsOutdated {
			return nil, errOutdated
		}
		if a.Err != nil {
			return nil, a.Err
		}
	}
	return textsOf(answers), nil
}

// inOneLayout repeats a read of several shards until the layout has stayed the same, and reports its failure to the client.
func (c *client) inOneLayout(ctx context.Context, read func(context.Context, *fsm.Keyspace) error) {
	for k := c.row(ctx); k != nil; k = c.row(ctx) {
		err := read(ctx, k)
		ctx = c.deadline.ctx // a read of many steps renews it
		if errors.Is(err, errOutdated) {
			continue
		}

		if err != nil {
			c.out = AppendProblem(c.out, err)
		}
		return
	}
}

func (c *client) keys(ctx context.Context, args [][]byte) {
	c.inOneLayout(ctx, func(_ context.Context, k *fsm.Keyspace) error {
		var found bulkList
		err := c.listKeys(k, shardRange(0, k.Shards), args[1], &found)
		if err == nil {
			c.out = found.appendTo(c.out)
		}
		return err
	})
}

// bulkList is the keys or values of a response that is collected in steps.
type bulkList struct {
	pages        [][]byte // encoded
	count, bytes int
}

func (l *bulkList) add(page redcon.RESP) {
	l.pages = append(l.pages, page.Data)
	l.count += page.Count
	l.bytes += len(page.Data)
}

func (l *bulkList) appendTo(b []byte) []byte {
	b = slices.Grow(redcon.AppendArray(b, l.count), l.bytes)
	for _, page := range l.pages {
		b = append(b, page...)
	}
	return b
}

// listKeys adds the matching keys of some shards to a list. It reads a large shard in several steps, each with its own deadline.
func (c *client) listKeys(k *fsm.Keyspace, shards []int, pattern []byte, found *bulkList) error {
	for steps := inShards(k, shards, "shard.keys", pattern, nil); len(steps) > 0; {
		answers, err := c.readShards(c.deadline.next(), steps)
		if err != nil {
			return err
		}

		var more []store.Command
		for i, a := range answers {
			end, page := redcon.ReadNextRESP(a)
			found.add(page)
			if _, next := redcon.ReadNextRESP(a[end:]); next.Exists() {
				more = append(more, shardCommand(k, steps[i].Shard, "shard.keys", pattern, next.Data))
			}
		}
		if found.bytes > maxListedBytes {
			return fmt.Errorf("the matching keys take more than %d MiB; use a narrower pattern, or SCAN", maxListedBytes>>20)
		}
		steps = more
	}
	return nil
}

func (c *client) size(ctx context.Context, _ [][]byte) {
	c.inOneLayout(ctx, func(ctx context.Context, k *fsm.Keyspace) error {
		answers, err := c.readShards(ctx, inShards(k, c.countedShards(ctx, k), "shard.size"))
		if err == nil {
			c.out = sum(c.out, answers)
		}
		return err
	})
}

func (c *client) flushAll(ctx context.Context, args [][]byte) {
	if len(args) > 2 || len(args) == 2 && !bytes.EqualFold(args[1], []byte("async")) && !bytes.EqualFold(args[1], []byte("sync")) {
		c.fail("ERR syntax error")
		return
	}
	k := c.row(ctx)
	if k == nil {
		return
	}

	hasDeleted := false
	for steps := firstFlushSteps(k); len(steps) > 0; {
		answers := c.s.cfg.Store.Do(ctx, c.keyspace, steps...)
		hasDeleted = hasDeleted || slices.ContainsFunc(answers, hasFlushedKeys)

		steps = nextFlushSteps(k, steps, answers)
		if len(steps) > 0 {
			ctx = c.deadline.next()
		}

		if slices.ContainsFunc(answers, isOutdated) { // all shards of the next layout are flushed
			var err error
			if k, err = c.s.cfg.Store.Keyspace(ctx, c.keyspace); err == nil {
				steps = firstFlushSteps(k)
			}
			answers = append(slices.DeleteFunc(answers, isOutdated), store.Answer{Err: err})
		}
		if failure, found := gravestFailure(answers); found {
			c.reportFailure(failure, hasDeleted)
			return
		}
	}
	c.out = redcon.AppendOK(c.out)
}

func firstFlushSteps(k *fsm.Keyspace) []store.Command {
	return inShards(k, shardRange(0, k.Shards), "shard.flush", nil)
}

// nextFlushSteps returns the steps for the shards that have more keys.
func nextFlushSteps(k *fsm.Keyspace, steps []store.Command, answers []store.Answer) (more []store.Command) {
	for i, a := range answers {
		end, _ := redcon.ReadNextRESP(a.Text)
		_, next := redcon.ReadNextRESP(a.Text[end:])
		if len(next.Data) > 0 {
			more = append(more, shardCommand(k, steps[i].Shard, "shard.flush", next.Data))
		}
	}
	return more
}

func hasFlushedKeys(a store.Answer) bool {
	return hasSucceeded(a) && !bytes.HasPrefix(a.Text, []byte(":0\r\n"))
}

// matches reports whether a text fits a pattern of Redis: with * for any characters, ? for one, [a-c] or [^x] for one
// of some, and \ before a character that stands for itself.
func matches(pattern, text string) bool {
	retry, from := "", "" // what follows the last *, and the text that it was tried on
	starred := false
	for {
		switch {
		case strings.HasPrefix(pattern, "*"):
			retry, from, starred = pattern[1:], text, true
			pattern = retry
			continue
		case text == "":
			return pattern == ""
		}
		if n := matchOne(pattern, text[0]); n > 0 {
			pattern, text = pattern[n:], text[1:]
			continue
		}
		if !starred || from == "" {
			return false
		}
		from = from[1:]
		pattern, text = retry, from
	}
}

// matchOne returns how long the part of a pattern is that fits one character, 0 if it does not.
func matchOne(pattern string, ch byte) int {
	switch {
	case pattern == "":
		return 0
	case pattern[0] == '?':
		return 1
	case pattern[0] == '[':
		return matchSet(pattern, ch)
	case pattern[0] == '\\' && len(pattern) > 1 && pattern[1] == ch:
		return 2
	case pattern[0] == ch && (ch != '\\' || len(pattern) == 1):
		return 1
	}
	return 0
}

func matchSet(pattern string, ch byte) int {
	at := 1
	not := strings.HasPrefix(pattern[at:], "^")
	if not {
		at++
	}
	fits := false
	for ; at < len(pattern) && pattern[at] != ']'; at++ {
		if pattern[at] == '\\' && at+1 < len(pattern) {
			at++
		}
		low, high := pattern[at], pattern[at]
		if at+2 < len(pattern) && pattern[at+1] == '-' {
			high = pattern[at+2]
			at += 2
		}
		fits = fits || min(low, high) <= ch && ch <= max(low, high)
	}
	if fits == not {
		return 0
	}
	return min(at+1, len(pattern))
}
