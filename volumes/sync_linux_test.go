package volumes_test

import "testing"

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
