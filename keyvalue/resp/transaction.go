package resp

import (
	"bytes"
	"context"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
)

// Limits of what a connection queues between MULTI and EXEC.
const (
	maxQueued      = 10_000
	maxQueuedBytes = 4 << 20
	// argumentOverhead is what an argument costs in memory beside its bytes.
	argumentOverhead = 24
)

// transactionRole is what becomes of one of the connection's own commands after MULTI.
type transactionRole int

const (
	// notAllowed aborts the transaction: the command spans all shards, or changes the connection.
	notAllowed transactionRole = iota
	// immediate is not queued.
	immediate
	// inShard stands for a command with keys.
	inShard
	// afterCommit runs at this node, once all shards have committed their parts.
	afterCommit
)

var transactionRoles = map[string]transactionRole{
	"multi": immediate, "exec": immediate, "discard": immediate, "watch": immediate, "quit": immediate, "reset": immediate,
	"evalsha": inShard, "evalsha_ro": inShard,
	"ping": afterCommit, "echo": afterCommit, "time": afterCommit, "info": afterCommit, "client": afterCommit, "config": afterCommit,
	"command": afterCommit, "script": afterCommit, "wait": afterCommit, "role": afterCommit, "unwatch": afterCommit,
	"publish": afterCommit, "pubsub": afterCommit,
}

// transaction is what a connection has received since MULTI.
type transaction struct {
	queue []queued
	bytes int
	// aborted is set once a command was refused. The later ones are dropped, and EXEC fails.
	aborted bool
}

// queued is a command that waits for EXEC.
type queued struct {
	name string
	args [][]byte
}

func (t *transaction) isLarge() bool { return t != nil && t.bytes >= store.LargeRequest }

func (t *transaction) abort() { *t = transaction{aborted: true} }

func beginTransaction(c *client, _ context.Context, _ [][]byte) {
	if c.transaction != nil {
		c.fail("ERR MULTI calls can not be nested")
		return
	}

	c.transaction = &transaction{}
	c.out = redcon.AppendOK(c.out)
}

// enqueue keeps a command for EXEC.
func (c *client) enqueue(ctx context.Context, name string, args [][]byte) {
	t := c.transaction
	if c.rights == nil { // UNWATCH needs no token, but a queue takes memory
		c.refuse(ctx, "NOAUTH Authentication required.")
		return
	}
	if c.s.own[name].run != nil && transactionRoles[name] == notAllowed {
		c.refuse(ctx, "ERR Command not allowed inside a transaction")
		return
	}

	if !t.aborted {
		q := queued{name: name, args: make([][]byte, len(args))}
		for i, a := range args {
			q.args[i] = bytes.Clone(a) // the reader reuses its buffer
			t.bytes += len(a) + argumentOverhead
		}
		t.queue = append(t.queue, q)
	}
	if len(t.queue) > maxQueued || t.bytes > maxQueuedBytes {
		c.refuse(ctx, "ERR the transaction is too large: at most %d commands and %d bytes are allowed", maxQueued, maxQueuedBytes)
		return
	}
	c.out = redcon.AppendString(c.out, "QUEUED")
}

func discardTransaction(c *client, _ context.Context, _ [][]byte) {
	if c.transaction == nil {
		c.fail("ERR DISCARD without MULTI")
		return
	}

	c.transaction = nil
	c.watches = nil
	c.out = redcon.AppendOK(c.out)
}
