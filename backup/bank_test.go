package backup_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster/peer"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

const (
	bankData = "bank-data"
	accounts = 24
)

// bank is three nodes with real turns. Each account counts its payments to each other one, and its credits from each.
type bank struct {
	*storetest.World
	t   *testing.T
	key peer.Secret

	stopNode map[string]func()
	// hasBranch puts the accounts with odd numbers into a second group.
	hasBranch atomic.Bool
	// credits counts the runs for messages, and slowest is the longest time that a payment has taken.
	credits, slowest atomic.Int64
}

func inBank(t *testing.T, data fsm.Keyspace, test func(*bank)) {
	inBankAt(t, fsm.NewestLevel, data, test)
}

func inBankAt(t *testing.T, level int, data fsm.Keyspace, test func(*bank)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bank{World: storetest.NewAt(t, level, nil, "n1", "n2", "n3"), t: t, key: peer.NewSecret(), stopNode: map[string]func(){}}
		defer b.Close()

		data.Name = bankData
		service := &fsm.Service{Hosts: []string{"bank.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
		b.Template()
		b.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
		b.Must(fsm.ApplyDescriptions{
			Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "bank", Template: "web", MaxSize: 1, Service: service}}},
			Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "bank", Shards: 4}}, {Keyspace: data}},
		})
		b.pass(5 * time.Second)

		for name := range b.Nodes() {
			b.runTurns(name)
		}
		defer func() {
			for _, stop := range b.stopNode {
				stop()
			}
		}()
		test(b)
	})
}

func (b *bank) pass(d time.Duration) { async.Sleep(b.t.Context(), d) }

// runTurns starts the turns of a node, whose calls take 5 ms from now on.
func (b *bank) runTurns(name string) {
	n := b.Nodes()[name]
	n.Transfer.Store(new(func(int) { b.pass(5 * time.Millisecond) }))

	keys := n.Store.Turns()
	queue := scheduler.NewQueue(n, name)
	runner := turns.NewRunner(turns.Config{Cluster: n, Queue: queue, Store: keys, Caller: keys, Sender: b})
	keys.HandleTurns(runner.Serve)
	b.stopNode[name] = b.spawn(1, scheduler.New(scheduler.Config{Store: n.Store.DurableKeys(), Queue: queue, Kinds: runner.Kinds(), Log: slog.New(slog.DiscardHandler)}).Run)
}

func (b *bank) spawn(count int, run func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(b.t.Context())
	var wg sync.WaitGroup
	for range count {
		wg.Go(func() { run(ctx) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (b *bank) kill(name string) *storetest.Disk {
	b.stopNode[name]()
	return b.Kill(name)
}

// SendTurn is the program.
func (b *bank) SendTurn(_ context.Context, run *durablekeys.Run) error {
	var turn struct {
		From, Text string
		Values     map[string]int
	}
	if err := json.Unmarshal(run.JSON, &turn); err != nil {
		return err
	}

	reply := fmt.Sprintf(`{"values": {"to%s": %d}, "send": [{"to": %[1]q, "group": %[3]q, "body": 1}]}`, turn.Text, turn.Values["to"+turn.Text]+1, b.groupOf(turn.Text))
	if turn.From != "" {
		b.credits.Add(1)
		reply = fmt.Sprintf(`{"values": {"from%s": %d}}`, turn.From, turn.Values["from"+turn.From]+1)
	}
	_, err := run.Accept([]byte(reply))
	return err
}

// keepPaying has clients pay through n1.
func (b *bank) keepPaying() (stop func()) {
	n := b.Nodes()["n1"]
	client := turns.NewClient(n, n.Store.Turns())

	return b.spawn(3, func(ctx context.Context) {
		for async.Sleep(ctx, 20*time.Millisecond) {
			from, to, began := strconv.Itoa(rand.N(accounts)), strconv.Itoa(rand.N(accounts)), time.Now()
			_, _ = client.TakeTurn(ctx, b.groupOf(from), from, []byte("POST / HTTP/1.1\r\n"), []byte(to), nil) // the books tell what has happened
			b.slowest.Store(max(b.slowest.Load(), int64(time.Since(began))))
		}
	})
}

// checkBooks expects one credit for each payment.
func (b *bank) checkBooks() {
	books := map[string]int{}
	for account := range accounts {
		details, err := b.Nodes()["n1"].Store.DurableKeys().Inspect(b.t.Context(), b.groupOf(strconv.Itoa(account)), strconv.Itoa(account), durablekeys.Query{})
		if err != nil {
			b.t.Fatal(err)
		}
		for _, v := range details.Values {
			books[strconv.Itoa(account)+v.Name], _ = strconv.Atoi(string(v.JSON))
		}
	}

	total := 0
	for n := range accounts * accounts {
		from, to := n/accounts, n%accounts
		paid, credited := books[fmt.Sprint(from, "to", to)], books[fmt.Sprint(to, "from", from)]
		if paid != credited {
			b.t.Errorf("%d has paid %d times to %d, which has %d credits", from, paid, to, credited)
		}
		total += paid
	}
	if total == 0 {
		b.t.Error("the bank has no payments")
	}
}
