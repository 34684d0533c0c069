package volumes_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/volumes"
)

func TestSyncVouchesOnlyForItsVolumesAndItsBoot(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.launch("i1")
		_, id := w.volume()
		wantError(t, w.manager.Sync("db", "0123456789abcdef", 1), "no longer has the volumes")

		w.reboot(func() {})
		wantError(t, w.manager.Sync("db", id.ID, 1), "has restarted")
		must(t, w.manager.Sync("db", id.ID, 2))
	})
}

func TestSyncIsRefusedBelowTheOldestLevel(t *testing.T) {
	c := fsmtest.New()
	c.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.OldestLevel - 1})
	manager := volumes.NewManager(volumes.Config{Node: "n1", Incarnation: 1, Cluster: c, Store: volumes.NewStore(t.TempDir())})
	wantError(t, manager.Sync("db", "0123456789abcdef", 1), "below feature level")
}
