package resp

import (
	"encoding/binary"
	"strings"
	"time"

	"github.com/tidwall/redcon"

	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// A block is the part of a transaction that falls into one shard. This file is what the shard's leader does with it.
//
//	shard.mark KEY …              → a list of marks
//	shard.block WATCHED COMMAND … → a list with each command's response as a string; nil if a watched key has changed
const (
	markCommand  = "shard.mark"
	blockCommand = "shard.block"
)

// Limits of a block, which holds its shard's lock while it runs.
const (
	// maxBlockWork bounds what its commands write in total, also to the same key.
	maxBlockWork = 64 << 20
	// blockScriptTime is how long its scripts may take together.
	blockScriptTime = 250 * time.Millisecond
	// blockTime is how long all of its commands may take. BITCOUNT reads a megabyte for a response of a few bytes.
	blockTime = time.Second
)

var watchCommands = []command{{name: markCommand, reads: true, run: markKeys}}

func markKeys(x *exec) {
	x.out = redcon.AppendArray(x.out, len(x.args))
	for _, key := range x.args {
		m, ok := x.Mark(key)
		if !ok {
			x.fail("ERR WATCH is not supported: every replica of this keyspace accepts writes. Use a keyspace with --replication primary")
			return
		}

		var raw []byte
		for _, n := range []uint64{m.Revision, m.Position, m.Loss} {
			raw = binary.AppendUvarint(raw, n)
		}
		x.out = redcon.AppendBulk(x.out, raw)
	}
}

// hasAnyChanged checks keys, each of which is followed by what markKeys has returned for it.
func hasAnyChanged(tx *store.Tx, watched string) bool {
	for in := (replica.Reader{B: []byte(watched)}); len(in.B) > 0; {
		key := string(in.Bytes())
		mark := store.Mark{Revision: in.Uint(), Position: in.Uint(), Loss: in.Uint()}
		if in.Bad || tx.HasChanged(key, mark) {
			return true
		}
	}
	return false
}

// runBlock runs the commands of a block in one transaction. As in Redis, one that fails does not stop the others.
func (c *Commands) runBlock(x *exec) {
	if len(x.args) == 0 || hasAnyChanged(x.Tx, x.args[0]) {
		x.out = append(x.out, nullArray...)
		return
	}

	var used blockUsage
	x.out = redcon.AppendArray(x.out, len(x.args)-1)
	for _, text := range x.args[1:] {
		x.out = redcon.AppendBulk(x.out, c.runStep(x.Tx, text, &used))

		if excess := used.excess(len(x.out)); excess != "" {
			x.Cancel()
			x.fail("EXECABORT the transaction was rolled back, because %s", excess)
			return
		}
	}
}

// runStep runs one command of a block.
func (c *Commands) runStep(tx *store.Tx, text string, used *blockUsage) (response []byte) {
	name := (&replica.Reader{B: []byte(text[:min(len(text), 16)])}).Bytes()
	began := time.Now()

	written, grown := tx.Nested(func(inner *store.Tx) { response = c.Apply(inner, text) })

	used.work += written
	used.size += grown
	used.time += time.Since(began)
	if strings.HasPrefix(string(name), "eval") {
		used.scriptTime += time.Since(began)
	}
	return response
}

// blockUsage is what a block has taken so far. The store checks sizes only at the end of a request, when
// the memory has been allocated.
type blockUsage struct {
	size, work       int
	time, scriptTime time.Duration
}

// excess says which limit was exceeded; "" for none.
func (u *blockUsage) excess(responses int) string {
	switch {
	case responses > store.MaxAnswer:
		return "its responses from one shard are too large"
	case u.size > maxQueuedBytes || u.work > maxBlockWork:
		return "it writes too much to one shard"
	case u.scriptTime > blockScriptTime:
		return "its scripts ran for more than " + blockScriptTime.String()
	case u.time > blockTime:
		return "it ran for more than " + blockTime.String()
	}
	return ""
}
