package cluster_test

import (
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
)

// heldFSM applies nothing until it is released.
type heldFSM struct {
	raft.FSM
	release chan struct{}
}

// Apply implements raft.FSM.
func (h heldFSM) Apply(*raft.Log) any { return <-h.release }

// TestFuturesEndWithRaft shuts Raft down while committed entries wait to be applied.
func TestFuturesEndWithRaft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conf, store, machine := raft.DefaultConfig(), raft.NewInmemStore(), heldFSM{release: make(chan struct{})}
		conf.LocalID, conf.LogOutput = "n1", io.Discard
		addr, trans := raft.NewInmemTransport("")
		r, err := raft.NewRaft(conf, machine, store, store, raft.NewInmemSnapshotStore(), trans)
		must(t, err)
		r.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: addr}}})
		<-r.LeaderCh()
		var last raft.Future
		for range 64 { // before each entry, Raft chooses at random between it and the shutdown
			last = r.Apply(nil, 0)
			synctest.Wait()
		}
		r.Shutdown()
		close(machine.release)
		synctest.Wait()
		if err := cluster.AwaitFuture(last, machine.release); !errors.Is(err, raft.ErrRaftShutdown) {
			t.Errorf("got %v", err)
		}
	})
}
