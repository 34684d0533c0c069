package sharding_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding"
)

// fiveNodes is a cluster in which the machine of n5 is switched off, and the process of n1 can be killed.
type fiveNodes struct {
	*fsmtest.Cluster
	isOff, isKilled atomic.Bool
	streamEnded     chan struct{}
}

func newFiveNodes() *fiveNodes {
	f := &fiveNodes{Cluster: fsmtest.New(), streamEnded: make(chan struct{}, 1)}
	f.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	f.Template()
	f.Group("lots", &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}})
	for _, node := range []string{"n1", "n2", "n3", "n4", "n5"} {
		f.Node(fsm.Node{Name: node, Incarnation: 1})
		f.Must(fsm.AttachStore{Node: node, Incarnation: 1, Store: "store-" + node, Process: 1})
	}
	f.Run("lots", "n1", "n1", fsmtest.Address, fsm.Healthy)
	f.Run("lots", "n2", "n2", fsmtest.Address, fsm.Healthy)
	return f
}

func (f *fiveNodes) Probe(ctx context.Context, node string) (serves, isClosed bool) {
	if node == "n5" && f.isOff.Load() {
		async.Sleep(ctx, probeTimeout)
		return false, false
	}
	return !f.RefusesConnections(ctx, node), false
}

func (f *fiveNodes) StreamEnded() <-chan struct{} { return f.streamEnded }

func (*fiveNodes) IsChecked(context.Context, string) bool { return true }
func (*fiveNodes) Disconnected(string) bool               { return false }
func (*fiveNodes) HeardWithin(string, time.Duration) bool { return false }

func (f *fiveNodes) RefusesConnections(_ context.Context, node string) bool {
	return node == "n1" && f.isKilled.Load()
}

// lead starts the jobs of a leader that remembers nothing.
func (f *fiveNodes) lead(ctx context.Context) (stop func()) {
	c := sharding.NewCoordinator(f, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(ctx)
	var jobs sync.WaitGroup
	jobs.Go(func() { _ = c.Run(ctx, fsmtest.Term) })
	jobs.Go(func() { _ = c.ReplaceLostLeaders(f, f)(ctx, fsmtest.Term) })
	return func() {
		cancel()
		jobs.Wait()
	}
}

func (f *fiveNodes) firstOwnsKeys() bool {
	return slices.ContainsFunc(f.State().ShardsOf("lots"), func(s fsm.Shard) bool { return s.Owner == "n1" })
}

func TestAnAbsentNodeDelaysNoFailover(t *testing.T) {
	for name, tt := range map[string]struct{ isDown, wasLeader bool }{
		"it is down":                 {isDown: true},
		"it is not marked down":      {},
		"the killed node was leader": {isDown: true, wasLeader: true},
	} {
		for offset := time.Millisecond; offset < 400*time.Millisecond; offset += 100 * time.Millisecond {
			t.Run(fmt.Sprint(name, ",", offset), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFiveNodes()
					stop := f.lead(t.Context())
					defer func() { stop() }()
					pass(time.Second)

					f.isOff.Store(true)
					if tt.isDown {
						f.Must(fsm.NodeDown{Node: "n5", Incarnation: 1, Term: fsmtest.Term})
					}
					pass(5*time.Second + offset)
					if !f.firstOwnsKeys() {
						t.Fatal("n1 owns no keys")
					}

					f.isKilled.Store(true)
					f.streamEnded <- struct{}{}
					if tt.wasLeader {
						stop()
						stop = f.lead(t.Context())
					}
					pass(time.Millisecond)
					if f.firstOwnsKeys() {
						t.Error("the keys have not moved at once")
					}
				})
			})
		}
	}
}
