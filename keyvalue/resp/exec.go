package resp

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding"
)

// EXEC divides the queued commands as a pipeline would, sends each shard its block, and puts the responses back in order.

// step is a queued command, ready to run.
type step struct {
	queued
	// part is its share of the plan's commands; it has none if it runs at this node, or has failed already.
	part     part
	response []byte // of one that has failed already
}

// plan is a transaction, divided among the shards.
type plan struct {
	steps    []step
	commands []store.Command
	// watched has the watched keys with their marks, and watchedKey is one of them.
	watched    []byte
	watchedKey string

	// The outcome of the blocks that were sent:
	failures   []store.Answer
	hasWritten bool
	isAborted  bool // by a watch
}

// block is the commands of a plan that go to one shard.
type block struct {
	key    string // one of the shard's; "" if no command has a key
	places []int  // in the plan's commands
}

func execTransaction(c *client, ctx context.Context, _ [][]byte) {
	t, w := c.transaction, c.watches
	if t == nil {
		c.fail("ERR EXEC without MULTI")
		return
	}
	c.transaction = nil
	c.watches = nil

	start := len(c.out)
	c.commit(ctx, t, w)

	// go-redis repeats MULTI … EXEC after CLUSTERDOWN, but not the WATCH before it.
	if w != nil {
		c.replaceClusterDown(start, "EXECABORT Transaction discarded because of:")
		c.watchEnded = time.Now()
	}
}

func (c *client) commit(ctx context.Context, t *transaction, w *watches) {
	if t.aborted {
		c.fail("EXECABORT Transaction discarded because of previous errors.")
		return
	}
	if !c.mayRun(t) {
		return
	}

	// The commands are divided by this row. If it is outdated, the store refuses the blocks, and they are divided again.
	k := c.row(ctx)
	if k == nil {
		return
	}
	if w != nil && w.isOutdated(k) {
		c.out = append(c.out, nullArray...)
		return
	}
	p, ok := c.planSteps(ctx, k, t)
	if !ok {
		return
	}
	if w != nil && !c.guard(p, k, w) {
		return
	}

	if answers, ok := c.runBlocks(ctx, p, k); ok {
		c.respondToSteps(ctx, p, answers)
	}
}

// mayRun checks the token again, which may have been revoked since the commands were queued.
func (c *client) mayRun(t *transaction) bool {
	isDenied := func(q queued) bool { return !c.may(commands[q.name], c.s.own[q.name]) }
	switch {
	case c.rights == nil:
		c.fail("NOAUTH Authentication required.")
	case c.unsure != nil:
		c.fail("CLUSTERDOWN %v", c.unsure)
	case slices.ContainsFunc(t.queue, isDenied):
		c.fail("NOPERM this token has lost the permission to run the transaction in keyspace '%s'", c.keyspace)
	default:
		return true
	}
	return false
}

// planSteps makes the store's commands for a transaction. A command that cannot be sent fails the whole of it.
func (c *client) planSteps(ctx context.Context, k *fsm.Keyspace, t *transaction) (p *plan, ok bool) {
	c.planned = k
	defer func() {
		c.planned = nil
		c.batch = batch{}
	}()

	p = &plan{}
	size := 0
	for _, q := range t.queue {
		s := step{queued: q}
		start, known := len(c.out), len(c.batch.commands)
		switch own := c.s.own[q.name]; {
		case own.run == nil:
			c.add(ctx, commands[q.name], q.args)
		case transactionRoles[q.name] == inShard:
			own.run(c, ctx, q.args)
		}

		switch failure := c.out[start:]; {
		case bytes.HasPrefix(failure, []byte("-NOSCRIPT")): // Redis runs the other commands
			s.response = bytes.Clone(failure)
			c.out = c.out[:start]
		case len(failure) > 0:
			return nil, false
		case len(c.batch.commands) > known:
			s.part = c.batch.parts[len(c.batch.parts)-1]
		}
		p.steps = append(p.steps, s)

		for _, command := range c.batch.commands[known:] {
			size += len(command.Text)
		}
		if size > maxQueuedBytes { // EVALSHA has become the text of its script
			c.fail("EXECABORT the transaction is too large: at most %d bytes are allowed, including scripts", maxQueuedBytes)
			return nil, false
		}
	}
	p.commands = c.batch.commands
	return p, true
}

// divide puts the commands into a block for each shard. Scripts without keys go with the first command that has one.
func divide(k *fsm.Keyspace, list []store.Command) (blocks []*block) {
	first := ""
	if at := slices.IndexFunc(list, func(c store.Command) bool { return c.Key != "" }); at >= 0 {
		first = list[at].Key
	}

	byShard := map[int]*block{}
	for at, command := range list {
		key := command.Key
		if key == "" {
			key = first
		}
		shard, _ := sharding.ShardOf(k, key) // keys were checked, and without any there is only one block
		if byShard[shard] == nil {
			byShard[shard] = &block{key: key}
			blocks = append(blocks, byShard[shard])
		}
		byShard[shard].places = append(byShard[shard].places, at)
	}
	return blocks
}

// guard adds the watched keys to a plan that has only one block, or reports why it cannot.
func (c *client) guard(p *plan, k *fsm.Keyspace, w *watches) (ok bool) {
	watched := w.keys()
	keys := slices.Clone(watched)
	for _, b := range divide(k, p.commands) {
		keys = append(keys, b.key)
	}
	shards := map[int]bool{}
	for _, key := range keys {
		if shard, err := sharding.ShardOf(k, key); err == nil {
			shards[shard] = true
		}
	}
	if len(shards) > 1 {
		c.fail("%s", crossSlot(k))
		return false
	}

	marks, ok := w.encode()
	if !ok || len(watched) == 0 {
		c.fail("EXECABORT Transaction discarded because an earlier WATCH has failed.")
		return false
	}
	p.watched, p.watchedKey = marks, watched[0]
	return true
}

// command returns what the store sends for a block of a list.
func (b *block) command(k *fsm.Keyspace, list []store.Command, watched []byte) store.Command {
	whole := store.Command{Keyspace: k.ID, Key: b.key, Reads: true}
	args := [][]byte{watched}
	for _, at := range b.places {
		args = append(args, []byte(list[at].Text))
		whole.Reads = whole.Reads && list[at].Reads
	}

	whole.Text = Encode(blockCommand, args...)
	return pinned(whole, k)
}

// runBlocks returns an answer for each command of the plan, or reports to the client why there are none.
func (c *client) runBlocks(ctx context.Context, p *plan, k *fsm.Keyspace) (answers []store.Answer, ok bool) {
	answers = c.sendBlocks(ctx, p, k, p.commands)
	if failure, found := gravestFailure(p.failures); found {
		c.reportFailure(failure, p.hasWritten)
		return nil, false
	}
	if p.isAborted {
		c.out = append(c.out, nullArray...)
		return nil, false
	}
	return answers, true
}

// sendBlocks runs commands of a plan, and records the outcome there. The answers count only if all blocks have succeeded.
func (c *client) sendBlocks(ctx context.Context, p *plan, k *fsm.Keyspace, list []store.Command) []store.Answer {
	blocks := divide(k, list)
	if refusal := transactionRefusal(k, list, blocks); refusal != "" {
		p.failures = append(p.failures, errorAnswer(refusal))
		return nil
	}
	if p.watched != nil {
		blocks = append(blocks, &block{})[:1] // there may be no command
		blocks[0].key = p.watchedKey
	}
	if len(blocks) == 0 {
		return nil
	}

	var sent []store.Command
	for _, b := range blocks {
		sent = append(sent, b.command(k, list, p.watched))
	}
	answers := make([]store.Answer, len(list))
	for i, result := range c.s.cfg.Store.Do(ctx, c.keyspace, sent...) {
		p.record(blocks[i], result, !sent[i].Reads, answers)
	}
	if len(p.failures) > 0 || !slices.ContainsFunc(answers, isOutdated) {
		return answers
	}

	again, err := c.regroup(ctx, list, answers)
	switch {
	case err != nil:
		p.failures = append(p.failures, store.Answer{Err: err})
	case again.refusal != "":
		p.failures = append(p.failures, errorAnswer(again.refusal))
	default:
		results := c.sendBlocks(ctx, p, again.keyspace, again.commands)
		if len(p.failures) == 0 {
			again.join(results)
		}
	}
	return answers
}

// record notes the result of a block, and puts the answers to its commands in their places.
func (p *plan) record(b *block, result store.Answer, writes bool, answers []store.Answer) {
	switch {
	case string(result.Text) == nullArray, result.IsOutdated && p.watched != nil:
		p.isAborted = true
	case result.IsOutdated:
		for _, at := range b.places {
			answers[at] = result
		}
	case hasFailed(result):
		p.failures = append(p.failures, result)
	default:
		p.hasWritten = p.hasWritten || writes
		for n, text := range stringsOf(result.Text) {
			answers[b.places[n]].Text = text
		}
	}
}

func (c *client) respondToSteps(ctx context.Context, p *plan, answers []store.Answer) {
	c.out = redcon.AppendArray(c.out, len(p.steps))
	for _, s := range p.steps {
		if s.response == nil && s.part.commands == 0 {
			c.s.own[s.name].run(c, ctx, s.args)
			c.flush(ctx)
			continue
		}

		if s.response != nil {
			c.out = append(c.out, s.response...)
			continue
		}
		c.respond(s.part, answers[:s.part.commands])
		answers = answers[s.part.commands:]
	}
}
