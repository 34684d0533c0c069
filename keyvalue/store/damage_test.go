package store_test

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cluster/wal"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/storesearch"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/keyvalue/store"
	"github.com/pacelinehq/paceline/keyvalue/store/storetest"
)

// onFiles is a cluster with durable keys, whose stores have real files.
type onFiles struct {
	erasing
	// written has the value of each key that must survive.
	written map[string]string
}

func withFiles(t *testing.T, nodes int, test func(*testing.T, onFiles)) {
	withFilesAt(t, fsm.NewestLevel, nodes, test)
}

func withFilesAt(t *testing.T, level, nodes int, test func(*testing.T, onFiles)) {
	var disks []*storetest.Disk
	for range nodes {
		dir := wal.Directory(filepath.Join(t.TempDir(), "store"))
		disks = append(disks, &storetest.Disk{Directory: dir, OpenLog: func() (store.Log, error) { return wal.PrepareRecords(dir.Path()) }})
	}
	withLotsAt(t, level, disks, func(t *testing.T, l lots) { test(t, onFiles{erasing{l, disks}, map[string]string{}}) })
}

func (w onFiles) disk(node string) *storetest.Disk { return w.disks[node[1]-'1'] }

func (w onFiles) dir(node string) string { return w.disk(node).Directory.Path() }

// valueMark returns the text in the middle of a key's value.
func valueMark(key string) string { return "<value of " + key + ">" }

// save gives keys values of several sectors, each in a record of its own.
func (w onFiles) save(keys ...string) {
	w.t.Helper()
	filling := strings.Repeat("x", 2000)
	for _, key := range keys {
		value := `"` + filling + valueMark(key) + filling + `"`
		w.must(w.update("n1", key, set(0, "text", value)))
		w.written[key] = "text=" + value
	}
}

func (w onFiles) damage(node, text string, change func(file []byte, at int)) {
	w.t.Helper()
	storesearch.Damage(w.t, w.dir(node), text, change)
}

func (w onFiles) boot(nodes ...string) {
	for _, node := range nodes {
		w.Boot(node, w.disk(node))
	}
}

// wantWritten waits until all nodes serve again, and reads every key.
func (w onFiles) wantWritten() {
	w.t.Helper()
	for name, n := range w.Nodes() {
		w.Until("the store of "+name+" is open", n.Store.IsOpen)
	}
	w.Until("the data has settled", func() bool { return settled(w.World, lotsData, "n1") })
	pass(2 * time.Second)

	for key, want := range w.written {
		if got := valuesOf(w.must(w.read("n1", w.owner(key)))); got != want {
			w.t.Errorf("key %s has %d bytes, want %d: %.40q", key, len(got), len(want), got)
		}
	}
}

// checksums returns those of the files in a directory.
func checksums(t *testing.T, dir string) map[string][sha256.Size]byte {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}

	sums := map[string][sha256.Size]byte{}
	for _, e := range entries {
		content, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		sums[e.Name()] = sha256.Sum256(content)
	}
	return sums
}

// guardFiles returns a check that a node's present files were set aside, and are unchanged.
func (w onFiles) guardFiles(node string) (check func()) {
	before := checksums(w.t, w.dir(node))
	return func() {
		w.t.Helper()
		dirs := wal.Directory(w.dir(node)).SetAsideCopies()
		if len(dirs) != 1 || !maps.Equal(checksums(w.t, dirs[0]), before) {
			w.t.Errorf("%s has not kept its damaged files as they were, in %v", node, dirs)
		}
	}
}

func TestFlippedBitsAreCorrected(t *testing.T) {
	tier.Require(t, tier.CI)
	for name, damaged := range map[string][]string{
		"three values": {valueMark("a"), valueMark("b"), valueMark("c")},
		"the same bit": {valueMark("b"), valueMark("b"), valueMark("b")},
		"one node":     {valueMark("a")},
	} {
		t.Run(name, func(t *testing.T) {
			withFiles(t, len(damaged), func(t *testing.T, w onFiles) {
				w.save("a", "b", "c", "d")
				w.CutPower()

				var checks []func()
				for n, text := range damaged {
					node := fmt.Sprint("n", n+1)
					w.damage(node, text, storesearch.FlipBit)
					checks = append(checks, w.guardFiles(node))
					w.boot(node)
				}
				w.wantWritten()

				w.save("e")
				w.erase("id")
				w.wantWritten()
				for _, check := range checks {
					check()
				}
			})
		})
	}
}

func TestFlippedBitBesideGoodStoresIsCopied(t *testing.T) {
	withFiles(t, 3, func(t *testing.T, w onFiles) {
		w.save("a", "b")
		before, _ := w.State().StoreOn("n3")
		w.Kill("n3")
		w.damage("n3", valueMark("a"), storesearch.FlipBit)

		w.Start("n3", w.disk("n3"))
		w.wantWritten()
		if after, _ := w.State().StoreOn("n3"); after.ID == before.ID {
			t.Error("the store has corrected its files, although others have an exact copy")
		}
	})
}

// interruptedDirectory stops its first installation before the last rename.
type interruptedDirectory struct {
	wal.Directory
	isInterrupted *bool
}

func (d interruptedDirectory) Install() (string, error) {
	path, err := d.Directory.Install()
	if err != nil || *d.isInterrupted {
		return path, err
	}

	*d.isInterrupted = true
	if err := os.Rename(d.Path(), d.Path()+".salvaged"); err != nil {
		return "", err
	}
	return "", os.ErrDeadlineExceeded
}

func TestFlippedBitSurvivesAnInterruptedInstallation(t *testing.T) {
	withFiles(t, 1, func(t *testing.T, w onFiles) {
		w.save("a", "b")
		w.CutPower()
		w.damage("n1", valueMark("a"), storesearch.FlipBit)

		isInterrupted := false
		w.disk("n1").Directory = interruptedDirectory{wal.Directory(w.dir("n1")), &isInterrupted}
		w.boot("n1")
		w.wantWritten()
		if !isInterrupted {
			t.Error("nothing was installed")
		}
	})
}
