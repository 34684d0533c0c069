package turnhistory_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/scheduler"
	"github.com/pacelinehq/paceline/durablekeys/turnhistory"
	"github.com/pacelinehq/paceline/durablekeys/turns"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/fsm/affinity"
	"github.com/pacelinehq/paceline/internal/clockoffset"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// instantNode is a store that is always empty, a commit that takes no time, and a program with one reply. So a benchmark
// measures only the client, the runner and the history.
type instantNode struct {
	*fsmtest.Cluster
	durablekeys.IndexReader // which no turn calls
	runner                  *turns.Runner
}

func (n *instantNode) StrongState(context.Context) (*fsm.State, error) { return n.State(), nil }

func (n *instantNode) CallLeader(ctx context.Context, _, _ string, call []byte) ([]byte, error) {
	return n.runner.Serve(ctx, call)
}

func (n *instantNode) Apply(_ context.Context, step *turns.Step) (turns.Pending, error) {
	_, err := step.Run(emptyShard{}, n.Now())
	return emptyShard{}, err
}

func (n *instantNode) SendTurn(_ context.Context, run *durablekeys.Run) error {
	_, err := run.Accept([]byte(`{"values":{"balance":90,"orders":3},"send":[{"to":"order-17","body":{"amount":10}}],"body":90}`))
	return err
}

type emptyShard struct{}

func (emptyShard) Get(string) (string, bool)                                        { return "", false }
func (emptyShard) Scan(_, _ string, _ func(_, _ string) bool)                       {}
func (emptyShard) ScanLazily(_, _ string, _ func(string, entries.LazyValue) bool)   {}
func (emptyShard) ScanBackward(_, _ string, _ func(string, entries.LazyValue) bool) {}
func (emptyShard) Compare(string, []byte) (size int, exists, isEqual bool)          { return 0, false, false }
func (emptyShard) Put(_, _ string)                                                  {}
func (emptyShard) PutUntil(_, _ string, _ int64)                                    {}
func (emptyShard) Delete(string)                                                    {}
func (emptyShard) ClockOffset() (none clockoffset.Offset)                           { return none }
func (emptyShard) ReceiptLimit() int                                                { return 0 }
func (emptyShard) IsFull() bool                                                     { return false }
func (emptyShard) Lead() turns.Lead                                                 { return turns.Lead{} }
func (emptyShard) KeepLead() func()                                                 { return func() {} }
func (emptyShard) Wait(context.Context) error                                       { return nil }

// BenchmarkTurn gives each turn a new key, so that a full history evicts a key for each.
func BenchmarkTurn(b *testing.B) {
	for _, name := range []string{"without", "with"} {
		b.Run(name+"History", func(b *testing.B) {
			n := &instantNode{Cluster: withDurableGroup()}
			history := turnhistory.New(n)
			cfg := turns.Config{Cluster: n, Store: n, Caller: n, Sender: n, Queue: scheduler.NewQueue(n, "n1")}
			if name == "with" {
				cfg.Observe = history.Add
			}
			n.runner = turns.NewRunner(cfg)

			client, count := turns.NewClient(n, n), 0
			head := []byte("POST /customers/pay HTTP/1.1\r\nHost: shop.test\r\nAuthorization: Bearer abc\r\nContent-Type: application/json\r\n\r\n")
			b.ReportAllocs()
			for b.Loop() {
				count++
				if _, err := client.TakeTurn(b.Context(), "shop", fmt.Sprint("customer-", count), head, []byte(`{"amount":10}`), nil); err != nil {
					b.Fatal(err)
				}
			}

			data, _ := n.State().DurableData("shop")
			last := history.Turns(durablekeys.TurnQuery{Keyspace: data.ID, Key: fmt.Append(nil, "customer-", count)})
			if isRecorded := len(last.Records) == 1; isRecorded != (name == "with") {
				b.Fatalf("the history has %+v", last)
			}
		})
	}
}

func withDurableGroup() *fsmtest.Cluster {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	c.Must(fsm.OnSessions(affinity.RotateSessionKeys{ID: 1, Secret: make([]byte, 16)}))
	c.Must(fsm.PutTemplate{Template: fsm.Template{Name: "shop", Driver: "process", Command: fsm.SampleCommand, Turns: true}})

	service := &fsm.Service{Hosts: []string{"shop.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
	c.Must(fsm.ApplyDescriptions{
		Groups:    []fsm.PutGroup{{Group: fsm.Group{Name: "shop", Template: "shop", MaxSize: 1, Service: service}}},
		Keyspaces: []fsm.PutKeyspace{{Keyspace: fsm.Keyspace{Name: "shop", Shards: 4}}, {Keyspace: fsm.Keyspace{Name: "shop-data", Shards: 4}}},
	})
	return c
}
