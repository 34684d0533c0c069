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

// One step of FLUSHDB, KEYS or SCAN visits so many keys of a shard, with so many bytes.
const (
	maxVisited      = 10_000
	maxVisitedBytes = 1 << 20
)

// maxListedBytes bounds the keys in a response to KEYS or SCAN. It is checked after each step.
const maxListedBytes = 256 << 20

// shardCommands work on a whole shard. Clients do not know them.
var shardCommands = []command{
	{name: "shard.keys", reads: true, run: shardKeys},
	{name: "shard.size", reads: true, run: func(x *exec) { x.int(int64(x.Count())) }},
	{name: "shard.flush", run: shardFlush},
}

// shardKeys responds to `shard.keys PATTERN FROM` with the list of the matching keys from a key on. If it has stopped before
// the end of the shard, the next key follows the list. Without FROM, as release 0.8.0 sends it, it does not stop.
func shardKeys(x *exec) {
	isPaged := len(x.args) > 1
	from := ""
	if isPaged {
		from = x.args[1]
	}

	var list, next []byte
	found, visited, bytes := 0, 0, 0
	x.Scan(from, func(e *store.Entry) bool {
		isFull := visited >= maxVisited || bytes >= maxVisitedBytes
		if isPaged && isFull {
			next = redcon.AppendBulkString(nil, e.Key)
			return false
		}

		visited++
		bytes += len(e.Key)
		if matches(x.args[0], e.Key) {
			found++
			list = redcon.AppendBulkString(list, e.Key)
		}
		return true
	})
	x.out = slices.Concat(redcon.AppendArray(x.out, found), list, next)
}

func shardFlush(x *exec) {
	var keys []string
	bytes := 0
	x.Scan("", func(e *store.Entry) bool {
		keys, bytes = append(keys, e.Key), bytes+len(e.Key)
		return len(keys) < maxVisited && bytes < maxVisitedBytes
	})
	for _, key := range keys {
		x.Delete(key)
	}
	x.int(int64(len(keys)))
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
func (c *client) inOneLayout(ctx context.Context, read func(*fsm.Keyspace) error) {
	for k := c.row(ctx); k != nil; k = c.row(ctx) {
		err := read(k)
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
	c.inOneLayout(ctx, func(k *fsm.Keyspace) error {
		var found keyList
		err := c.listKeys(ctx, k, shardRange(0, k.Shards), args[1], &found)
		if err == nil {
			c.out = found.appendTo(c.out)
		}
		return err
	})
}

// keyList is the keys for a response to KEYS or SCAN.
type keyList struct {
	pages        [][]byte // encoded keys
	count, bytes int
}

func (l *keyList) add(page redcon.RESP) {
	l.pages = append(l.pages, page.Data)
	l.count += page.Count
	l.bytes += len(page.Data)
}

func (l *keyList) appendTo(b []byte) []byte {
	b = slices.Grow(redcon.AppendArray(b, l.count), l.bytes)
	for _, page := range l.pages {
		b = append(b, page...)
	}
	return b
}

// listKeys adds the matching keys of some shards to a list. It reads a large shard in several steps.
func (c *client) listKeys(ctx context.Context, k *fsm.Keyspace, shards []int, pattern []byte, found *keyList) error {
	for steps := inShards(k, shards, "shard.keys", pattern, nil); len(steps) > 0; {
		answers, err := c.readShards(ctx, steps)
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
			return fmt.Errorf("the matching keys take more than %d MiB; use a narrower pattern, or SCAN a keyspace with more shards", maxListedBytes>>20)
		}
		steps = more
	}
	return nil
}

func (c *client) size(ctx context.Context, _ [][]byte) {
	c.inOneLayout(ctx, func(k *fsm.Keyspace) error {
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
	for more := true; more; {
		answers := c.s.cfg.Store.Do(ctx, c.keyspace, inShards(k, shardRange(0, k.Shards), "shard.flush")...)
		more = slices.ContainsFunc(answers, hasFlushedKeys)
		hasDeleted = hasDeleted || more

		if slices.ContainsFunc(answers, isOutdated) { // all shards of the next layout are flushed
			var err error
			k, err = c.s.cfg.Store.Keyspace(ctx, c.keyspace)
			answers = append(slices.DeleteFunc(answers, isOutdated), store.Answer{Err: err})
			more = true
		}
		if failure, found := gravestFailure(answers); found {
			c.reportFailure(failure, hasDeleted)
			return
		}
	}
	c.out = redcon.AppendOK(c.out)
}

func hasFlushedKeys(a store.Answer) bool {
	return hasSucceeded(a) && !bytes.Equal(a.Text, []byte(":0\r\n"))
}

// scan answers with the keys of some shards, and with a cursor that names the next one. So every key that is there all
// the time is found.
func (c *client) scan(ctx context.Context, args [][]byte) {
	cursor, ok := integer(string(args[1]))
	if !ok || cursor < 0 {
		c.fail("ERR invalid cursor")
		return
	}
	pattern, count, strings := "*", int64(10), true
	for rest := args[2:]; len(rest) > 0; rest = rest[2:] {
		if len(rest) == 1 {
			c.fail("ERR syntax error")
			return
		}
		switch option := string(bytes.ToLower(rest[0])); option {
		case "match":
			pattern = string(rest[1])
		case "type":
			strings = bytes.EqualFold(rest[1], []byte("string"))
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

	c.inOneLayout(ctx, func(k *fsm.Keyspace) error {
		at := shardAtCursor(k, cursor)
		var found keyList
		for step := 1; at < k.Shards && int64(found.count) < count && strings; step = min(2*step, 64) {
			to := min(at+step, k.Shards)
			if err := c.listKeys(ctx, k, shardRange(at, to), []byte(pattern), &found); err != nil {
				return err
			}
			at = to
		}

		next := int64(0)
		if at < k.Shards && strings {
			next = cursorAt(k, at)
		}
		c.out = redcon.AppendBulkInt(redcon.AppendArray(c.out, 2), next)
		c.out = found.appendTo(c.out)
		return nil
	})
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
