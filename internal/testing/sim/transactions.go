package sim

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/tidwall/redcon"
)

// The load of Redis transactions. They work on a pair of keys, a and b, with a common tag.
const (
	transactionClients     = 3
	firstTransactionClient = 500
	stepsPerPair           = 40 // then the clients go on with a fresh one
)

// pairVerb is what an operation does with a pair.
type pairVerb string

const (
	pairRead    pairVerb = "read"    // MULTI, GET a, GET b, EXEC
	pairSwap    pairVerb = "swap"    // MULTI, GETSET a, GETSET b, EXEC
	pairSet     pairVerb = "set"     // SET a
	pairDelete  pairVerb = "delete"  // DEL a
	pairWatch   pairVerb = "watch"   // WATCH a
	pairGuarded pairVerb = "guarded" // after that: MULTI, GETSET b, EXEC
)

// pairOp is one operation on a pair, with its outcome.
type pairOp struct {
	client    int
	node      string
	pair      int
	verb      pairVerb
	value     int
	call, ret time.Duration
	outcome   outcome
	found     []int  // what its reads returned
	response  string // if it has failed
}

// String describes the operation in one line.
func (o *pairOp) String() string {
	return fmt.Sprintf("%10.4f %10.4f t%d %-4s pair %d: %s %d → %v %s %q", o.call.Seconds(), o.ret.Seconds(), o.client, o.node, o.pair, o.verb, o.value, o.found, o.outcome, o.response)
}

// pairHistory records the operations of all transaction clients.
type pairHistory struct {
	mu    sync.Mutex
	steps int
	ops   []*pairOp
}

// next returns the pair in use, and a value that no key has had.
func (h *pairHistory) next() (pair, value int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.steps++
	return h.steps / stepsPerPair, h.steps
}

func (h *pairHistory) add(o *pairOp) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, o)
}

func (h *pairHistory) all() []*pairOp {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]*pairOp(nil), h.ops...)
}

// runTransactions is a client that sends transactions to random nodes.
func (w *World) runTransactions(ctx context.Context, num int) {
	c := &loadClient{w: w, num: firstTransactionClient + num, rng: w.newRand(5000 + uint64(num))}
	verbs := []pairVerb{pairRead, pairRead, pairSwap, pairSwap, pairSet, pairDelete, pairDelete, pairWatch, pairWatch, pairWatch}
	think := func(most time.Duration) error {
		return pause(ctx, time.Millisecond+time.Duration(c.rng.Int64N(int64(most))))
	}

	for think(100*time.Millisecond) == nil {
		m := c.node()
		if m == nil {
			continue
		}
		s := m.dialRedis()
		if s == nil {
			continue
		}

		o := pairOp{client: num, verb: verbs[c.rng.IntN(len(verbs))]}
		o.pair, o.value = w.pairs.next()
		if w.perform(s, o) == outcomeOK && o.verb == pairWatch && think(250*time.Millisecond) == nil {
			o.verb = pairGuarded
			w.perform(s, o)
		}
		s.close()
	}
}

// perform sends an operation, and records it.
func (w *World) perform(s *redisSession, o pairOp) outcome {
	a, b := fmt.Sprintf("{pair-%d}a", o.pair), fmt.Sprintf("{pair-%d}b", o.pair)
	value := " " + strconv.Itoa(o.value)
	o.node, o.call = s.machine.name, w.history.now()

	var response redcon.RESP
	var ok bool
	switch o.verb {
	case pairRead:
		response, ok = s.exec("GET "+a, "GET "+b)
	case pairSwap:
		response, ok = s.exec("GETSET "+a+value, "GETSET "+b+value)
	case pairSet:
		response, ok = s.ask("SET " + a + value)
	case pairDelete:
		response, ok = s.ask("DEL " + a)
	case pairWatch:
		response, ok = s.ask("WATCH " + a)
	case pairGuarded:
		response, ok = s.exec("GETSET " + b + value)
	}

	o.ret = w.history.now()
	o.interpret(response, ok)
	w.pairs.add(&o)
	return o.outcome
}

// interpret takes a response at its word, as docs/redis.md explains it.
func (o *pairOp) interpret(response redcon.RESP, hasResponse bool) {
	text := string(response.Raw)
	switch {
	case !hasResponse:
		o.outcome = outcomeUnknown
	case text == "*-1\r\n":
		o.outcome = outcomeRefused
	case strings.HasPrefix(text, "-CLUSTERDOWN"), strings.HasPrefix(text, "-EXECABORT"):
		o.outcome, o.response = outcomeNotApplied, text
	case response.Type == redcon.Error:
		o.outcome, o.response = outcomeUnknown, text
	default:
		o.outcome = outcomeOK
	}
	if o.outcome != outcomeOK || response.Type != redcon.Array {
		return
	}

	response.ForEach(func(item redcon.RESP) bool {
		value := absent
		if item.Data != nil {
			value = int(item.Int())
		}
		o.found = append(o.found, value)
		return true
	})
}

// finalPairReads reads every pair once more, to find lost writes.
func (w *World) finalPairReads() {
	last, _ := w.pairs.next()
	live := w.liveMachines()
	for pair := range last + 1 {
		s := live[pair%len(live)].dialRedis()
		if s == nil {
			w.violate("transactions are served", "%s accepts no client", live[pair%len(live)].name)
			continue
		}
		if outcome := w.perform(s, pairOp{pair: pair, verb: pairRead}); outcome != outcomeOK {
			w.violate("transactions are served", "the last read of pair %d is %s", pair, outcome)
		}
		s.close()
	}
}
