package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
)

// The load of messages between groups. Each till of the lots numbers its sales, and sends them to one book of the ledger.
// The book replies, but the lots have withdrawn the ledger's permission, so only the receiver can stop those replies.

const (
	ledgerGroup = "ledger"
	tillPrefix  = "till-"
	bookPrefix  = "book-"
	tills       = 4

	onlyListedGroupsSend = "only listed groups send"
	groupsGetEachMessage = "another group gets each message once"
)

// BugForbiddenSender: a receiver accepts the messages of a group that it has listed only in the past.
const BugForbiddenSender Bug = "a group that may not send is heard"

func isOfLedger(key string) bool {
	return strings.HasPrefix(key, tillPrefix) || strings.HasPrefix(key, bookPrefix)
}

func groupOfKey(key string) string {
	if strings.HasPrefix(key, bookPrefix) {
		return ledgerGroup
	}
	return durableGroup
}

// ledgerLoad runs beside the load of turns, and under its faults.
type ledgerLoad struct{ t *turnLoad }

// isOn reports whether a run has the ledger. Any other bug is left to the checks of turns.
func (l *ledgerLoad) isOn() bool {
	return l.t.w.opt.Bug == BugNone || l.t.w.opt.Bug == BugForbiddenSender
}

// lotsWithSender returns the write of the lots that lets the ledger send.
func lotsWithSender() fsm.PutGroup {
	g := groupWithDurableKeys()
	g.Service.RouteByShard.Senders = &[]string{ledgerGroup}
	return fsm.PutGroup{Group: g, KeepDesired: true}
}

func (l *ledgerLoad) create(ctx context.Context) error {
	if !l.isOn() {
		return nil
	}

	g := groupWithDurableKeys()
	g.Name, g.Desired, g.Service.Hosts = ledgerGroup, 2, []string{"ledger.test"}
	g.Service.RouteByShard.Senders = &[]string{durableGroup}
	err := l.t.w.proposeUntilApplied(ctx, "setup-ledger", fsm.ApplyDescriptions{
		Groups: []fsm.PutGroup{{Group: g}, lotsWithSender()},
		Keyspaces: []fsm.PutKeyspace{
			{Keyspace: fsm.Keyspace{Name: ledgerGroup, Shards: durableShards}},
			{Keyspace: fsm.Keyspace{Name: fsm.DurableDataName(ledgerGroup), Shards: durableShards}},
		},
	})
	if err != nil {
		return err
	}
	return l.t.w.proposeUntilApplied(ctx, "setup-ledger-withdrawal", fsm.PutGroup{Group: groupWithDurableKeys(), KeepDesired: true})
}

// run makes sales until ctx ends. The tills record which have taken effect.
func (l *ledgerLoad) run(ctx context.Context) {
	c := &loadClient{w: l.t.w, rng: l.t.w.newRand(7300)}
	for l.isOn() && pause(ctx, between(c.rng, time.Millisecond, 400*time.Millisecond)) == nil {
		key, entry := tillPrefix+itoa(c.rng.IntN(tills)), c.node()
		l.t.requests.Go(func() { _, _ = askCounts(context.WithoutCancel(ctx), entry, "POST", key) })
	}
}

// askCounts sends a request through a node, which may be nil, and returns the key's values.
func askCounts(ctx context.Context, m *machine, method, key string) (counts map[string]int, err error) {
	var taker durablekeys.TurnTaker
	if m != nil {
		taker, _ = m.turnTaker()
	}
	if taker == nil {
		return nil, errCrashed
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	response, err := taker.TakeTurn(ctx, groupOfKey(key), key, []byte(method+" / HTTP/1.1\r\n\r\n"), nil, nil)
	if err != nil {
		return nil, err
	}

	_, body, _ := bytes.Cut(response, []byte("\r\n\r\n"))
	err = json.Unmarshal(body, &counts)
	return counts, err
}

// handle is the program of tills and books. A book counts the sales of each till, and those that have come out of order.
func (l *ledgerLoad) handle(_ string, text []byte) (_ *turnRun, reply []byte, err error) {
	var turn struct {
		Key, Method, From, FromGroup string
		Body                         int
		Values                       map[string]int
	}
	if err := json.Unmarshal(text, &turn); err != nil {
		return nil, nil, err
	}

	const sends = `{"values": {%q: %d}, "body": {}, "send": [{"group": %q, "to": %q, "body": %[2]d}]}`
	switch {
	case turn.Method == "GET":
		reply, err = json.Marshal(map[string]any{"body": turn.Values})
	case turn.Method == "POST":
		reply = fmt.Appendf(nil, sends, "sales", turn.Values["sales"]+1, ledgerGroup, bookPrefix+"1")
	case groupOfKey(turn.Key) == durableGroup:
		l.t.w.violate(onlyListedGroupsSend, "%s has got a message from %s in group %s", turn.Key, turn.From, turn.FromGroup)
		reply = []byte("{}")
	case turn.FromGroup != durableGroup:
		err = errors.New("the message lacks its sender's group")
	case turn.Body != turn.Values[turn.From]+1:
		reply = fmt.Appendf(nil, `{"values": {"disordered": %d}}`, turn.Values["disordered"]+1)
	default:
		reply = fmt.Appendf(nil, sends, turn.From, turn.Body, durableGroup, turn.From)
	}
	return &turnRun{}, reply, err
}

// check compares the tills with the book, once the lots have no messages left.
func (l *ledgerLoad) check(ctx context.Context) {
	if !l.isOn() {
		return
	}

	w, book := l.t.w, l.t.readCounts(ctx, bookPrefix+"1")
	for n := range tills {
		till := tillPrefix + itoa(n)
		if sales := l.t.readCounts(ctx, till)["sales"]; sales != book[till] || book["disordered"] > 0 {
			w.violate(groupsGetEachMessage, "%s has made %d sales, and the book has %v", till, sales, book)
		}

		w.mu.Lock()
		w.stats.Turns.ToOtherGroups += book[till]
		w.mu.Unlock()
	}
}

// readCounts returns the values of a key, or reports that it cannot be read and returns nil.
func (t *turnLoad) readCounts(ctx context.Context, key string) (counts map[string]int) {
	var err error
	for range maxCalls {
		if counts, err = askCounts(ctx, t.anyMachine(), "GET", key); err == nil {
			return counts
		}
		time.Sleep(time.Second)
	}

	t.w.violate("keys are served", "%s cannot be read: %v", key, err)
	return nil
}

// plantInCluster returns the cluster as a node's turns see it, with the planted bug if there is one.
func (l *ledgerLoad) plantInCluster(c turns.Cluster) turns.Cluster {
	if l.t.w.opt.Bug != BugForbiddenSender {
		return c
	}
	return withFormerSender{c}
}

type withFormerSender struct{ turns.Cluster }

// State returns the cluster's state, in which the lots still list the ledger.
func (c withFormerSender) State() *fsm.State { return stateAfter(c.Cluster.State(), lotsWithSender()) }
