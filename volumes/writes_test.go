package volumes_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// awaitFileClock waits until files get a later time than all that exist. That clock is real, and may be coarse.
func awaitFileClock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "clock")
	now := func() time.Time {
		must(t, os.WriteFile(path, []byte("x"), 0o600))
		info, err := os.Stat(path)
		must(t, err)
		return info.ModTime()
	}
	for began := now(); !now().After(began); {
	}
}

// beginUpgrade lets version 1 leave the file rows/old, and deploys another command. It returns the data directory.
func (w *world) beginUpgrade() string {
	w.launch("i1")
	dir := w.driver.spec("i1").Mounts.Volumes[0].Dir
	must(w.t, os.Mkdir(filepath.Join(dir, "rows"), 0o700))
	must(w.t, os.WriteFile(filepath.Join(dir, "rows", "old"), []byte("1"), 0o600))
	must(w.t, os.WriteFile(filepath.Join(dir, "lock"), nil, 0o600))

	w.end("i1")
	w.deploy("db", "2", fsm.VolumeMount{Name: "data"})
	awaitFileClock(w.t)
	return dir
}

func (w *world) wantWrites(want fsm.VolumeWrites, detail string) {
	w.t.Helper()
	if use := w.State().VolumeUseOf("db"); !use.Launched || use.Writes != want || !strings.Contains(use.Detail, detail) {
		w.t.Errorf("the record is %+v, want writes %q (%s)", use, want, detail)
	}
}

func TestTheNodeFindsWhatANewVersionHasWritten(t *testing.T) {
	const old, launched = "rows/old", "../launched.db"
	long := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		act    func() error
		want   fsm.VolumeWrites
		detail string
	}{
		"a read":              {func() error { _, err := os.ReadFile(old); return err }, fsm.WritesNone, ""},
		"the mode of the top": {func() error { return os.Chmod(".", 0o755) }, fsm.WritesNone, ""},
		"a new file":          {func() error { return os.WriteFile("rows/new", nil, 0o600) }, fsm.WritesFound, ""},
		"a backdated write":   {func() error { return errors.Join(os.WriteFile(old, []byte("2"), 0o600), os.Chtimes(old, long, long)) }, fsm.WritesFound, ""},
		"a rename":            {func() error { return os.Rename(old, "rows/new") }, fsm.WritesFound, ""},
		"a deletion":          {func() error { return os.Remove(old) }, fsm.WritesFound, ""},
		"one at the top":      {func() error { return os.Remove("lock") }, fsm.WritesFound, ""},
		"a lost record":       {func() error { return os.Remove(launched) }, fsm.WritesUnknown, "no record of the launch"},
		"a foreign record":    {func() error { return os.WriteFile(launched, []byte("i0"), 0o600) }, fsm.WritesUnknown, "no record of the launch"},
		"a clock set back":    {func() error { return os.Chtimes(launched, long, long.AddDate(200, 0, 0)) }, fsm.WritesUnknown, "clock was set back"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				t.Chdir(w.beginUpgrade())
				w.launch("i2")
				w.want("i2", fsm.Running, "")
				w.wantWrites(fsm.WritesUnchecked, "")

				must(t, c.act())
				w.end("i2")
				w.wantWrites(c.want, c.detail)
			})
		})
	}
}

func TestWritesOfTheOldVersionBetweenTwoLaunchesDoNotCount(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dir := w.beginUpgrade()
		w.launch("i2")
		w.end("i2")

		must(t, os.WriteFile(filepath.Join(dir, "lock"), []byte("1"), 0o600))
		awaitFileClock(t)
		w.launch("i3")
		w.end("i3")
		w.wantWrites(fsm.WritesNone, "")
	})
}

func TestTheCheckWaitsForAnOrphanAndSurvivesARestart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dir := w.beginUpgrade()
		w.launch("i2")
		w.plantOrphan("slow", "i2")
		w.end("i2")
		w.restart()
		w.wantWrites(fsm.WritesUnchecked, "")

		must(t, os.WriteFile(filepath.Join(dir, "lock"), []byte("2"), 0o600))
		w.pass(5 * time.Minute)
		w.wantWrites(fsm.WritesFound, "")
	})
}

func TestALaunchThatCannotBeRecordedDoesNotStart(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.beginUpgrade()
		w.driver.set(func() { w.driver.engineDown = errors.New("the engine is down") })
		w.launch("i2")
		w.Must(fsm.RollBackGroup{Group: "db"})

		w.driver.set(func() { w.driver.engineDown = nil })
		w.sweep()
		w.want("i2", fsm.Starting, "is rolling back")
		w.wantNoLaunch("i2")
	})
}
