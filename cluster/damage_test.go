package cluster_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pacelinehq/paceline/cluster"
)

func TestADamagedSnapshotHidesNoLaterOneAtItsIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, log := t.TempDir(), raft.NewInmemStore()
		must(t, log.StoreLog(&raft.Log{Index: 1}))
		files, err := raft.NewFileSnapshotStore(dir, 2, io.Discard)
		must(t, err)
		save := func() (id string) {
			<-time.After(time.Second) // the time is a part of the ID
			sink, err := files.Create(raft.SnapshotVersionMax, 1, 0, raft.Configuration{}, 0, nil)
			must(t, err)
			must(t, sink.Close())
			return sink.ID()
		}

		must(t, os.WriteFile(filepath.Join(dir, "snapshots", save(), "state.bin"), []byte("damaged"), 0o600))
		stores := cluster.Stores{Log: log, Stable: log, Snapshots: files}
		must(t, cluster.CheckStores(&stores))

		later := save()
		list, err := stores.Snapshots.List()
		must(t, err)
		if len(list) != 1 || list[0].ID != later {
			t.Errorf("%d snapshots are listed, want only %s", len(list), later)
		}
	})
}
