package resp

import (
	"bytes"
	"context"
	"fmt"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// A shard's response has at most [store.MaxAnswer] bytes. Outside a transaction, the entry node repeats a larger MGET in halves.

// valuesTooLarge begins the error of such an MGET, also from a leader of release 0.8.0.
const valuesTooLarge = "ERR the values exceed"

// maxUndivided is the number of keys whose values always fit into a shard's response.
const maxUndivided = (store.MaxAnswer - 1) / store.MaxValue

func mget(x *exec) {
	x.out = redcon.AppendArray(x.out, len(x.args))
	for _, key := range x.args {
		if x.value(x.Get(key)); len(x.out) > store.MaxAnswer {
			x.fail("%s %d bytes in total", valuesTooLarge, store.MaxAnswer)
			return
		}
	}
}

func isTooLarge(a store.Answer) bool { return bytes.HasPrefix(a.Text, []byte("-"+valuesTooLarge)) }

// keepOrder sends the batch before a write to a key that one of its MGETs may have to read again.
func (c *client) keepOrder(ctx context.Context, cmd *command, keys [][]byte) {
	mayRepeat := func(key []byte) bool { return c.batch.repeatable[string(key)] }
	if !cmd.reads && slices.ContainsFunc(keys, mayRepeat) {
		c.flush(ctx)
	}

	if cmd.name == "mget" && len(keys) > maxUndivided && !c.isSingle {
		c.batch.markRepeatable(keys)
	}
}

func (b *batch) markRepeatable(keys [][]byte) {
	if b.repeatable == nil {
		b.repeatable = make(map[string]bool, len(keys))
	}
	for _, key := range keys {
		b.repeatable[string(key)] = true
	}
}

// repeatLargeReads replaces the answers of the MGETs that were too large.
func (c *client) repeatLargeReads(ctx context.Context, list []store.Command, answers []store.Answer) {
	budget := maxListedBytes
	for i, a := range answers {
		if !isTooLarge(a) {
			continue
		}
		cmd, _, keys := decode(list[i].Text)
		if cmd.name != "mget" || len(keys) <= maxUndivided { // a script can return any error
			continue
		}

		r := dividedRead{c: c, whole: list[i], budget: budget}
		if r.readHalves(ctx, keys) {
			answers[i] = store.Answer{Text: r.found.appendTo(nil)}
			budget -= r.found.bytes
		} else {
			answers[i] = r.failure
		}
	}
}

// dividedRead is one shard's part of an MGET, which is read in several steps.
type dividedRead struct {
	c       *client
	whole   store.Command
	budget  int // of bytes
	found   bulkList
	failure store.Answer
}

func (r *dividedRead) readHalves(ctx context.Context, keys [][]byte) (ok bool) {
	middle := len(keys) / 2
	return r.read(ctx, keys[:middle]) && r.read(ctx, keys[middle:])
}

func (r *dividedRead) read(ctx context.Context, keys [][]byte) (ok bool) {
	step := r.whole
	step.Key, step.Text = string(keys[0]), Encode("mget", keys...)
	a := r.c.execute(ctx, []store.Command{step})[0]
	switch {
	case isTooLarge(a) && len(keys) > maxUndivided:
		return r.readHalves(ctx, keys)
	case !hasSucceeded(a):
		r.failure = a
		return false
	}

	_, values := redcon.ReadNextRESP(a.Text)
	r.found.add(values)
	if r.found.bytes > r.budget {
		r.failure = errorAnswer(fmt.Sprintf("%s %d MiB in total; read fewer keys at once", valuesTooLarge, maxListedBytes>>20))
		return false
	}
	return true
}
