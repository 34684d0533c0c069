package resp

import (
	"bytes"
	"context"
	"fmt"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// A shard's response has at most [store.MaxAnswer] bytes. Outside a transaction, the entry node repeats a larger MGET in halves.

// valuesTooLarge begins the error of such an MGET.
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

// keepOrder sends the batch before any write that would overtake an MGET which has to be repeated.
func (c *client) keepOrder(ctx context.Context, cmd *command, keys [][]byte) {
	if !cmd.reads && c.batch.mayRepeat {
		c.flush(ctx)
	}
	if isDivisible(cmd, keys) {
		c.batch.mayRepeat = true
	}
}

func isDivisible(cmd *command, keys [][]byte) bool {
	return cmd.name == "mget" && len(keys) > maxUndivided
}

// repeatLargeRead replaces the answers of the shards for which one MGET was too large, and reports whether there were any.
func (c *client) repeatLargeRead(list []store.Command, answers []store.Answer) (isRepeated bool) {
	budget := maxListedBytes
	for i, a := range answers {
		if !isTooLarge(a) {
			continue
		}
		cmd, _, keys := decode(list[i].Text)
		if !isDivisible(cmd, keys) { // a script can return any error
			continue
		}

		r := dividedRead{c: c, whole: list[i], budget: budget}
		if !r.readHalves(keys) {
			for shard := range answers {
				answers[shard] = r.failure
			}
			return true
		}
		answers[i] = store.Answer{Text: r.found.appendTo(nil)}
		budget -= r.found.bytes
		isRepeated = true
	}
	return isRepeated
}

// sendEarly writes the responses so far in the middle of a pipeline, so that those of its large MGETs do not add up in
// memory. It renews the deadline, because the client may read slowly.
func (c *client) sendEarly() error {
	c.replaceClusterDown(0, notReplayable)
	err := c.send()
	c.deadline.next()
	return err
}

// dividedRead is one shard's part of an MGET, which is read in several steps, each with its own deadline.
type dividedRead struct {
	c       *client
	whole   store.Command
	budget  int // of bytes
	found   bulkList
	failure store.Answer
}

func (r *dividedRead) readHalves(keys [][]byte) (ok bool) {
	middle := len(keys) / 2
	return r.read(keys[:middle]) && r.read(keys[middle:])
}

func (r *dividedRead) read(keys [][]byte) (ok bool) {
	step := r.whole
	step.Key, step.Text = string(keys[0]), Encode("mget", keys...)
	a := r.c.execute(r.c.deadline.next(), []store.Command{step})[0]
	switch {
	case isTooLarge(a) && len(keys) > maxUndivided:
		return r.readHalves(keys)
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
