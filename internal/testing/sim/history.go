package sim

import (
	"fmt"
	"sync"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// verb is what an operation does with a register.
type verb string

const (
	verbPut   verb = "put"   // creates or replaces
	verbSet   verb = "set"   // changes what exists
	verbCAS   verb = "cas"   // changes what has the expected value
	verbRead  verb = "read"  // asks for a state that is up to date
	verbGroup verb = "group" // changes a scaled group; only its outcome is checked
)

// outcome is what the client finally knows about an operation.
type outcome string

const (
	outcomeOK         outcome = "ok"
	outcomeRefused    outcome = "refused"     // the state's own answer: it has no effect
	outcomeNotApplied outcome = "not applied" // the product says that it was not carried out
	outcomeUnknown    outcome = "unknown"
)

// absent is the value of a register that does not exist.
const absent = -1

// op is one operation of a client, with its outcome.
type op struct {
	id     string // the actor of its write: unique
	client int
	node   string
	verb   verb
	key    string // the register
	from   int    // what a cas expects
	value  int    // what is written
	tries  int
	// request is its request id, if it has one.
	request string

	call, ret time.Duration
	outcome   outcome
	kind      fsm.Kind // of the error
	index     uint64   // of the result, or of the state that was read
	replayed  bool
	read      map[string]int // what a read found
	weak      bool           // it may have read an old value,
	asOf      time.Duration  // which was the newest at this time or later
	inStore   bool           // the register is a key of a keyspace, which the log does not have
	revision  uint64         // of the key's value that it has read or written
	mustSee   uint64         // the index that a read has to have
}

// String describes the operation in one line.
func (o *op) String() string {
	what := fmt.Sprintf("%s %s=%d", o.verb, o.key, o.value)
	switch o.verb {
	case verbCAS:
		what = fmt.Sprintf("cas %s %d→%d", o.key, o.from, o.value)
	case verbRead:
		what = fmt.Sprintf("read → index %d (at least %d) %v", o.index, o.mustSee, o.read)
	case verbGroup:
		what = "group " + o.key
	}
	return fmt.Sprintf("%10.4f %10.4f %-8s %-4s try %d %-8s %-14s index %-6d %s", o.call.Seconds(), o.ret.Seconds(), o.id, o.node, o.tries, o.outcome, o.kind, o.index, what)
}

// history records the operations of all clients.
type history struct {
	began time.Time
	mu    sync.Mutex
	ops   []*op
	// acked is the highest index that any client was told. Every later strong
	// read must include it.
	acked uint64
}

func (h *history) now() time.Duration { return time.Since(h.began) }

// begin records that an operation is sent.
func (h *history) begin(o *op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.call, o.mustSee = h.now(), h.acked
	h.ops = append(h.ops, o)
}

// aged notes that what an operation has just read may be so old.
func (h *history) aged(o *op, age time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.weak, o.asOf = true, min(o.call, h.now()-age)
}

// end records that an operation has ended, now, with the outcome that it holds.
func (h *history) end(o *op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.ret = h.now()
	if o.outcome == outcomeOK {
		h.acked = max(h.acked, o.index)
	}
}

// all returns a copy of the list, in the order in which the operations began.
func (h *history) all() []*op {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]*op(nil), h.ops...)
}
