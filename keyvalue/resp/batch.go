package resp

import (
	"context"
	"slices"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
)

// batch is what the store carries out together.
type batch struct {
	commands []store.Command
	parts    []part // what their answers belong to
	// mayRepeat says that an MGET may be too large for one response. Only reads follow it.
	mayRepeat bool
}

// part is a command of the client that waits for the answers of a part of the batch.
type part struct {
	commands int
	merge    func(b []byte, answers [][]byte) []byte // nil for a single answer
	writes   bool                                    // of one with several answers
}

// add takes a command into the batch.
func (c *client) add(ctx context.Context, cmd *command, args [][]byte) {
	k := c.planned
	if k == nil {
		k = c.row(ctx)
	}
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
		c.out = AppendProblem(c.out, err)
		return
	}
	if c.s.cfg.Redirects && c.planned == nil && len(keys) > 0 && (c.redirect(ctx, k, keys, shards) || c.promptReload(ctx, k, keys[0])) {
		return
	}
	if isScript(cmd.name) {
		c.s.cfg.Commands.scripts.remember(args[1])
	}
	c.keepOrder(ctx, cmd, keys)
	if refusal := c.batch.add(k, cmd, args, keys, shards); refusal != "" {
		c.refuse(ctx, "%s", refusal)
	}
}

// add appends a client's command, whose keys are in the given shards. If they are too far apart, it returns the error.
func (b *batch) add(k *fsm.Keyspace, cmd *command, args, keys [][]byte, shards []int) (refusal string) {
	if refusal := commandRefusal(k, cmd, keys, shards); refusal != "" {
		return refusal
	}
	if cmd.merge != nil {
		b.split(k, cmd, args, shards)
		return ""
	}

	one := store.Command{Keyspace: k.ID, Text: Encode(cmd.name, args[1:]...), Reads: cmd.reads}
	if len(keys) > 0 { // a script may have none, and runs in any shard
		one.Key = string(keys[0])
	}
	if len(keys) > 1 {
		one = pinned(one, k)
	}
	b.commands = append(b.commands, one)
	b.parts = append(b.parts, part{commands: 1})
	return ""
}

// split makes a command for each shard of the keys.
func (b *batch) split(k *fsm.Keyspace, cmd *command, args [][]byte, shards []int) {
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

		one := store.Command{Keyspace: k.ID, Key: string(own[0]), Text: Encode(cmd.name, own...), Reads: cmd.reads}
		if len(places[shard]) > 1 {
			one = pinned(one, k)
		}
		b.commands = append(b.commands, one)
	}
	merge := cmd.merge
	if cmd.name == "mget" {
		merge = func(out []byte, answers [][]byte) []byte { return inOrder(out, answers, order, places, len(shards)) }
	}
	b.parts = append(b.parts, part{commands: len(order), merge: merge, writes: !cmd.reads})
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

// flush has the batch carried out, and answers its commands. It may renew the deadline, which cancels ctx.
func (c *client) flush(ctx context.Context) {
	if c.receipts != nil {
		c.reportReceivers()
	}
	if len(c.batch.commands) == 0 || c.planned != nil {
		return
	}
	c.respondToBatch(c.execute(ctx, c.batch.commands))
	clear(c.batch.commands) // or an idle connection keeps its last values
	c.batch = batch{commands: c.batch.commands[:0], parts: c.batch.parts[:0]}
}

// respondToBatch responds to the batch's commands in order. The reads after a repeated MGET are repeated too, or they could
// return older values than it does.
func (c *client) respondToBatch(answers []store.Answer) {
	list, isOvertaken := c.batch.commands, false
	for _, p := range c.batch.parts {
		own, ownAnswers := list[:p.commands], answers[:p.commands]
		list, answers = list[p.commands:], answers[p.commands:]
		if isOvertaken {
			ownAnswers = c.execute(c.deadline.next(), own)
		}

		isRepeated := c.repeatLargeRead(own, ownAnswers)
		c.respond(p, ownAnswers)
		if !isRepeated {
			continue
		}

		isOvertaken = true
		if err := c.sendEarly(); err != nil {
			c.ends = true
			return
		}
	}
}

// respond makes the response to a command from the answers of its shards.
func (c *client) respond(p part, answers []store.Answer) {
	if a, isAnswered := p.unmerged(answers); isAnswered {
		c.answer(a)
		return
	}
	c.out = p.merge(c.out, textsOf(answers))
}

// unmerged returns the answer to a command if there is nothing to merge: it has only one, or has failed.
func (p part) unmerged(answers []store.Answer) (store.Answer, bool) {
	if p.merge == nil {
		return answers[0], true
	}

	failure, found := gravestFailure(answers)
	if found && p.writes && slices.ContainsFunc(answers, hasSucceeded) {
		failure = partlyApplied(failure)
	}
	return failure, found
}

func textsOf(answers []store.Answer) [][]byte {
	texts := make([][]byte, len(answers))
	for i, a := range answers {
		texts[i] = a.Text
	}
	return texts
}

func (c *client) answer(a store.Answer) {
	if a.Err != nil {
		c.out = AppendProblem(c.out, a.Err)
	} else {
		c.out = append(c.out, a.Text...)
	}
}
