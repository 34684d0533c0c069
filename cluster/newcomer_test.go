package cluster_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
)

// hearing is Raft's transport in memory, with votes as this package passes them on.
type hearing struct {
	*raft.InmemTransport
	inbox chan raft.RPC
}

func (h hearing) Consumer() <-chan raft.RPC { return h.inbox }

func voters(t *testing.T, names ...string) []byte {
	t.Helper()
	var c raft.Configuration
	for _, n := range names {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(n), Address: raft.ServerAddress(n)})
	}
	return raft.EncodeConfiguration(c)
}

// n1 led, added n4, wrote one more entry, which only n4 got, and died. Only n4 can
// win the election, and only with the vote of n2, which has not heard of it.
func TestVoteForANewcomer(t *testing.T) {
	links, names := map[string]*raft.InmemTransport{}, []string{"n2", "n3", "n4"}
	for _, n := range names {
		_, links[n] = raft.NewInmemTransport(raft.ServerAddress(n))
		for other, link := range links {
			link.Connect(raft.ServerAddress(n), links[n])
			links[n].Connect(raft.ServerAddress(other), link)
		}
	}
	done := make(chan struct{})
	var rafts []*raft.Raft
	for _, n := range names {
		store := raft.NewInmemStore()
		logs := []*raft.Log{
			{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: voters(t, "n1", "n2", "n3")},
			{Index: 2, Term: 1, Type: raft.LogConfiguration, Data: voters(t, "n1", "n2", "n3", "n4")},
			{Index: 3, Term: 1, Type: raft.LogCommand, Data: []byte("x")},
		}[:slices.Index(names, n)+1]
		must(t, errors.Join(store.StoreLogs(logs), store.SetUint64([]byte("CurrentTerm"), 1)))
		h := hearing{links[n], make(chan raft.RPC)}
		go func() {
			for {
				select {
				case rpc := <-links[n].Consumer():
					rpc.Command = cluster.HearNewcomer(rpc.Command, n, func(name string) bool { return n == "n2" && name == "n4" })
					select {
					case h.inbox <- rpc:
					case <-done:
					}
				case <-done:
					return
				}
			}
		}()
		c := raft.DefaultConfig()
		c.LocalID, c.Logger = raft.ServerID(n), hclog.NewNullLogger()
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
		r, err := raft.NewRaft(c, &raft.MockFSM{}, store, store, raft.NewDiscardSnapshotStore(), h)
		must(t, err)
		rafts = append(rafts, r)
	}
	eventually(t, "a leader", func() error {
		if slices.ContainsFunc(rafts, func(r *raft.Raft) bool { return r.State() == raft.Leader }) {
			return nil
		}
		return errors.New("there is none")
	})
	var ends []raft.Future
	for _, r := range rafts {
		ends = append(ends, r.Shutdown())
	}
	for _, end := range ends {
		if err := end.Error(); err != nil {
			t.Error(err)
		}
	}
	close(done)
}
