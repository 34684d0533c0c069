package resp

import (
	"context"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/store"
)

// part is a command of the client that waits for the answers of a part of the batch.
type part struct {
	commands int
	merge    func(b []byte, answers [][]byte) []byte // nil for a single answer
	writes   bool                                    // of one with several answers
}

// add takes a command into the batch.
func (c *client) add(ctx context.Context, cmd *command, args [][]byte) {
	k := c.row(ctx)
	if k == nil {
		return
	}
	keys, ok := c.keysOf(ctx, cmd, args)
	if !ok {
		return
	}
	shards, err := shardsOf(c.shards[:0], k, keys)
	c.shards = shards
	if err != nil {
		c.flush(ctx)
		c.out = appendProblem(c.out, err)
		return
	}
	if c.s.cfg.Redirects && !c.holdsBatch && len(keys) > 0 && (c.redirect(ctx, k, keys, shards) || c.promptReload(ctx, k, keys[0])) {
		return
	}
	if isScript(cmd.name) {
		c.s.cfg.Commands.scripts.remember(args[1])
	}
	if cmd.merge == nil {
		for _, shard := range shards {
			if shard != shards[0] {
				c.refuse(ctx, "CROSSSLOT Keys in request don't hash to the same slot")
				return
			}
		}
		one := store.Command{Keyspace: k.ID, Shards: sameShards(k, keys, 1), Text: encode(cmd.name, args[1:]...), Reads: cmd.reads}
		if len(keys) > 0 { // a script may have none, and runs in any shard
			one.Key = string(keys[0])
		}
		c.batch = append(c.batch, one)
		c.parts = append(c.parts, part{commands: 1})
		return
	}
	c.split(k, cmd, args, shards)
}

// split makes a command for each shard of the keys.
func (c *client) split(k *fsm.Keyspace, cmd *command, args [][]byte, shards []int) {
	var order []int
	places := map[int][]int{} // of the keys, by shard
	for i, shard := range shards {
		if places[shard] == nil {
			order = append(order, shard)
		}
		places[shard] = append(places[shard], i)
	}
	for _, shard := range order {
		var own [][]byte
		for _, i := range places[shard] {
			own = append(own, args[1+i*cmd.step:1+(i+1)*cmd.step]...)
		}
		c.batch = append(c.batch, store.Command{Keyspace: k.ID, Shards: sameShards(k, own, cmd.step), Key: string(own[0]), Text: encode(cmd.name, own...), Reads: cmd.reads})
	}
	merge := cmd.merge
	if cmd.name == "mget" {
		merge = func(b []byte, answers [][]byte) []byte { return inOrder(b, answers, order, places, len(shards)) }
	}
	c.parts = append(c.parts, part{commands: len(order), merge: merge, writes: !cmd.reads})
}

// inOrder joins the lists of several shards in the order in which the client has named the keys.
func inOrder(b []byte, answers [][]byte, order []int, places map[int][]int, count int) []byte {
	values := make([][]byte, count)
	for n, shard := range order {
		_, list := redcon.ReadNextRESP(answers[n])
		at := 0
		list.ForEach(func(v redcon.RESP) bool {
			values[places[shard][at]] = v.Raw
			at++
			return true
		})
	}
	b = redcon.AppendArray(b, count)
	for _, v := range values {
		b = append(b, v...)
	}
	return b
}

// flush has the batch carried out, and answers its commands.
func (c *client) flush(ctx context.Context) {
	if c.receipts != nil {
		c.reportReceivers()
	}
	if len(c.batch) == 0 || c.holdsBatch {
		return
	}
	answers := c.s.cfg.Store.Do(ctx, c.keyspace, c.batch...)
	for _, p := range c.parts {
		c.respond(p, answers[:p.commands])
		answers = answers[p.commands:]
	}
	clear(c.batch) // or an idle connection keeps its last values
	c.batch, c.parts = c.batch[:0], c.parts[:0]
}

// respond makes the response to a command from the answers of its shards.
func (c *client) respond(p part, answers []store.Answer) {
	if p.merge == nil {
		c.answer(answers[0])
		return
	}
	if failure, found := gravestFailure(answers); found {
		c.reportFailure(failure, p.writes && slices.ContainsFunc(answers, hasSucceeded))
		return
	}

	texts := make([][]byte, len(answers))
	for i, a := range answers {
		texts[i] = a.Text
	}
	c.out = p.merge(c.out, texts)
}

func (c *client) answer(a store.Answer) {
	if a.Err != nil {
		c.out = appendProblem(c.out, a.Err)
	} else {
		c.out = append(c.out, a.Text...)
	}
}
