package cluster_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// cappedStorage has a log that accepts only a leader's first full append, until it is lifted.
type cappedStorage struct {
	cluster.Storage
	isReached, isLifted atomic.Bool
}

func (s *cappedStorage) Open() (cluster.Stores, error) {
	stores, err := s.Storage.Open()
	stores.Log = cappedLog{stores.Log, s}
	return stores, err
}

type cappedLog struct {
	raft.LogStore
	storage *cappedStorage
}

func (l cappedLog) StoreLogs(logs []*raft.Log) error {
	if logs[0].Index > cluster.MaxAppendEntries && !l.storage.isLifted.Load() {
		l.storage.isReached.Store(true)
		return errors.New("the log is capped")
	}
	return l.LogStore.StoreLogs(logs)
}

// The log begins with a configuration in which some founders are a majority. The other voters stop while those replay it.
func TestRejoiningFoundersElectNoLeader(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, c := range map[string]struct {
		founders, voters, rejoining int
		isAdmitted                  bool
	}{
		"the only founder was admitted":          {1, 3, 1, true},
		"the only founder has discarded its log": {1, 3, 1, false},
		"two founders of three were admitted":    {3, 5, 2, true},
	} {
		runVirtual(t, name, func(t *testing.T) {
			f := running(t, c.founders)
			putMany(t, f.leader().Cluster, "early", cluster.MaxAppendEntries)
			for len(f.nodes) < c.voters {
				f.start(f.add(c.founders))
			}
			f.introduce()
			for _, n := range f.nodes {
				f.votes(n)
			}

			rejoining, others := f.nodes[:c.rejoining], f.nodes[c.rejoining:]
			f.transferTo(others[0].name, f.leader)
			mustPut(t, others[0].Cluster, "late")
			f.allSee("late")

			var disks []*cappedStorage
			for _, n := range rejoining {
				disk := &cappedStorage{Storage: cluster.NewDirStorage(n.cfg.DataDir, "", n.cfg.Logger)}
				disks = append(disks, disk)
				n.cfg.Storage = disk

				if c.isAdmitted {
					f.kill(n)
					must(t, disk.SetAside())
					f.start(n)
				} else {
					must(t, n.DiscardLog())
					f.restarts(n)
				}
				f.until(n.name+" has the first entries", disk.isReached.Load)
			}

			for _, n := range others {
				f.kill(n)
			}
			<-time.After(time.Second) // entries on their way are refused
			for _, disk := range disks {
				disk.isLifted.Store(true)
			}

			<-time.After(15 * time.Second)
			for _, n := range rejoining {
				if leader := n.Status().Leader; leader != "" {
					t.Fatalf("%s leads with the beginning of the log", leader)
				}
			}

			back := others
			if !c.isAdmitted { // the founder is still a voter, and can replace the former leader
				back = others[1:]
			}
			f.start(back...)
			mustPut(t, back[0].Cluster, "after")
			sees(t, rejoining[0], "late", "after")
		})
	}
}
