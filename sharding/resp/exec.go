package resp

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding"
	"github.com/pacelinehq/paceline/sharding/store"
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
	blocks   []*block
}

// block is the commands of a plan that go to one shard.
type block struct {
	key     string // one of the shard's; "" if no command has a key
	places  []int  // in the plan's commands
	watched []byte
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
	if !c.mayRun(t) || !c.requireLevel("EXECABORT MULTI") {
		return
	}

	// The commands are divided by this row or a newer one. If it is outdated, the store refuses the blocks.
	k := c.row(ctx)
	if k == nil {
		return
	}
	if w != nil && w.isOutdated(k) {
		c.out = append(c.out, nullArray...)
		return
	}
	p, ok := c.planSteps(ctx, t)
	if !ok {
		return
	}
	p.divide(k)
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
func (c *client) planSteps(ctx context.Context, t *transaction) (p *plan, ok bool) {
	c.holdsBatch = true
	defer func() {
		c.holdsBatch = false
		c.batch, c.parts = nil, nil
	}()

	p = &plan{}
	size := 0
	for _, q := range t.queue {
		s := step{queued: q}
		start, known := len(c.out), len(c.batch)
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
		case len(c.batch) > known:
			s.part = c.parts[len(c.parts)-1]
		}
		p.steps = append(p.steps, s)

		for _, command := range c.batch[known:] {
			size += len(command.Text)
		}
		if size > maxQueuedBytes { // EVALSHA has become the text of its script
			c.fail("EXECABORT the transaction is too large: at most %d bytes are allowed, including scripts", maxQueuedBytes)
			return nil, false
		}
	}
	p.commands = c.batch
	return p, true
}

// divide puts the commands into a block for each shard. Scripts without keys go with the first command that has one.
func (p *plan) divide(k *fsm.Keyspace) {
	first := ""
	if at := slices.IndexFunc(p.commands, func(c store.Command) bool { return c.Key != "" }); at >= 0 {
		first = p.commands[at].Key
	}

	byShard := map[int]*block{}
	for at, command := range p.commands {
		key := command.Key
		if key == "" {
			key = first
		}
		shard, _ := sharding.ShardOf(k, key) // keys were checked, and without any there is only one block
		if byShard[shard] == nil {
			byShard[shard] = &block{key: key}
			p.blocks = append(p.blocks, byShard[shard])
		}
		byShard[shard].places = append(byShard[shard].places, at)
	}
}

// guard adds the watched keys to the plan's only block, or reports why it cannot.
func (c *client) guard(p *plan, k *fsm.Keyspace, w *watches) (ok bool) {
	watched := w.keys()
	keys := slices.Clone(watched)
	for _, b := range p.blocks {
		keys = append(keys, b.key)
	}
	shards := map[int]bool{}
	for _, key := range keys {
		if shard, err := sharding.ShardOf(k, key); err == nil {
			shards[shard] = true
		}
	}
	if len(shards) > 1 {
		c.fail("CROSSSLOT Keys in request don't hash to the same slot: a transaction with WATCH must stay in one shard, so nothing was executed; " +
			"give its keys a common {tag}, or use a keyspace with --shards 1")
		return false
	}

	marks, ok := w.encode()
	if !ok || len(watched) == 0 {
		c.fail("EXECABORT Transaction discarded because an earlier WATCH has failed.")
		return false
	}
	if len(p.blocks) == 0 {
		p.blocks = []*block{{}}
	}
	p.blocks[0].key = watched[0]
	p.blocks[0].watched = marks
	return true
}

// command returns what the store sends for a block.
func (b *block) command(p *plan, k *fsm.Keyspace) store.Command {
	whole := store.Command{Keyspace: k.ID, Key: b.key, Reads: true}
	args := [][]byte{b.watched}
	isOneSlot := b.watched == nil // then a split cannot divide it
	for _, at := range b.places {
		c := p.commands[at]
		args = append(args, []byte(c.Text))
		whole.Reads = whole.Reads && c.Reads
		isOneSlot = isOneSlot && c.Shards == 0 && c.Keyspace == k.ID && sharding.Slot(c.Key) == sharding.Slot(b.key)
	}

	if !isOneSlot {
		whole.Shards = k.Shards
	}
	whole.Text = encode(blockCommand, args...)
	return whole
}

// runBlocks returns an answer for each command of the plan, or reports to the client why there are none.
func (c *client) runBlocks(ctx context.Context, p *plan, k *fsm.Keyspace) (answers []store.Answer, ok bool) {
	if len(p.blocks) == 0 {
		return nil, true
	}
	var list []store.Command
	for _, b := range p.blocks {
		list = append(list, b.command(p, k))
	}

	results := c.s.cfg.Store.Do(ctx, c.keyspace, list...)
	if failure, found := gravestFailure(results); found {
		hasWritten := false
		for i, result := range results {
			hasWritten = hasWritten || (hasSucceeded(result) && !list[i].Reads)
		}
		c.reportFailure(failure, hasWritten)
		return nil, false
	}
	if string(results[0].Text) == nullArray {
		c.out = append(c.out, nullArray...)
		return nil, false
	}

	answers = make([]store.Answer, len(p.commands))
	for i, b := range p.blocks {
		for n, text := range stringsOf(results[i].Text) {
			answers[b.places[n]].Text = text
		}
	}
	return answers, true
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
