package cluster

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster/peer"
)

// piped dials one node's transport.
type piped struct{ *raftStream }

// Dial implements [raft.StreamLayer].
func (p piped) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	here, there := net.Pipe()
	p.accept <- there
	context.AfterFunc(p.ctx, func() { closeQuietly(here) })
	return here, nil
}

// Accept implements [net.Listener].
func (p piped) Accept() (net.Conn, error) {
	<-p.done
	return nil, net.ErrClosed
}

// RunRaft runs a real Raft, which campaigns only when told to, behind this node's transport.
// The transport that it returns sends to it.
func (f *Fake) RunRaft(t *testing.T, stable raft.StableStore) (_ *raft.Raft, _ raft.Transport, campaign func(context.Context) error) {
	stream := newRaftStream(f.p, &f.state, peer.New(peer.Config{}))
	conf := raft.DefaultConfig()
	conf.LocalID, conf.Logger = "n1", hclog.NewNullLogger()
	forks := newForkGuard(f.p, &f.state, &raftFiles{logs: newLogStore(raft.NewInmemStore(), nil, nil)}, f)
	own := newRaftTransport(f.p, &f.state, stream, &pacer{node: f.p, raft: &f.state, arrived: func() (uint64, <-chan struct{}) { return 0, nil }}, forks)
	r, err := raft.NewRaft(conf, &raft.MockFSM{}, raft.NewInmemStore(), stable, raft.NewDiscardSnapshotStore(), own)
	if err != nil {
		t.Fatal(err)
	}
	f.state.raft.Store(r)
	other := raft.NewNetworkTransportWithLogger(piped{stream}, 1, time.Minute, conf.Logger)
	t.Cleanup(func() { _, _ = other.Close(), r.Shutdown().Error() })
	return r, other, own.campaign
}
