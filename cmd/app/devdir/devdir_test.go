//go:build unix

package devdir_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app/devdir"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// killed returns the temporary directory of a dev that was killed.
func killed(t *testing.T, dataDir string) string {
	d, err := devdir.Make(dataDir)
	must(t, err)
	must(t, d.Kill())
	return d.Path()
}

// sweep cleans up with a stop that returns a given error, and returns the calls of that.
func sweep(wanted string, result error) (calls []string) {
	for d := range devdir.Leftovers(func(dir string) bool { return dir == wanted }) {
		_ = d.Close(func(nodes string, isDiscarded bool) error {
			calls = append(calls, fmt.Sprint(nodes, " ", isDiscarded))
			return result
		})
	}
	return calls
}

func TestSweepRemovesALeftoverOnceItsNodesAreStopped(t *testing.T) {
	outside := t.TempDir()
	t.Setenv("TMPDIR", t.TempDir())
	dir := killed(t, "")
	must(t, os.Mkdir(filepath.Join(outside, "precious"), 0o700))
	must(t, os.Symlink(outside, filepath.Join(dir, "link")))
	must(t, os.MkdirAll(filepath.Join(dir, "n1", "volume"), 0o700))
	must(t, os.Chmod(filepath.Join(dir, "n1"), 0o500))

	sweep("", errors.New("an instance still runs"))
	if !exists(filepath.Join(dir, "n1")) {
		t.Fatal("the records of running instances were removed")
	}

	if calls := sweep("", nil); !slices.Equal(calls, []string{dir + " true"}) || exists(dir) {
		t.Errorf("stopped %q; the directory exists: %t", calls, exists(dir))
	}
	if !exists(filepath.Join(outside, "precious")) {
		t.Error("a link was followed")
	}
}

func TestSweepOnlyStopsTheNodesInAChosenDirectory(t *testing.T) {
	data := t.TempDir()
	t.Setenv("TMPDIR", t.TempDir())
	must(t, os.Mkdir(filepath.Join(data, "n1"), 0o700))

	dir := killed(t, data)
	calls := sweep("", nil)
	left, _ := filepath.Glob(filepath.Join(data, "*"))
	if !slices.Equal(calls, []string{data + " false"}) || exists(dir) || !slices.Equal(left, []string{filepath.Join(data, "n1")}) {
		t.Errorf("stopped %q, and left %q; the temporary directory exists: %t", calls, left, exists(dir))
	}

	killed(t, data)
	must(t, os.RemoveAll(data))
	must(t, os.MkdirAll(filepath.Join(data, "n1"), 0o700))
	if calls := sweep("", nil); len(calls) > 0 {
		t.Errorf("stopped %q, which has replaced the directory of dev", calls)
	}
}

func TestSweepSparesAllButLeftovers(t *testing.T) {
	// Each case turns a leftover into something else, and returns the path that must stay.
	for name, change := range map[string]func(t *testing.T, dir string) string{
		"a running dev": func(t *testing.T, dir string) string {
			must(t, os.RemoveAll(dir))
			d, err := devdir.Make("")
			must(t, err)
			t.Cleanup(func() { must(t, d.Kill()) })
			return d.Nodes()
		},
		"no marker": func(t *testing.T, dir string) string {
			must(t, os.Remove(filepath.Join(dir, "dev.lock")))
			return dir
		},
		"a copy": func(t *testing.T, dir string) string {
			must(t, os.Rename(dir, dir+".saved"))
			return dir + ".saved"
		},
		"a link": func(t *testing.T, dir string) string {
			target := filepath.Join(t.TempDir(), "saved")
			must(t, os.Rename(dir, target))
			must(t, os.Symlink(target, dir))
			return dir
		},
		"writable by others": func(t *testing.T, dir string) string {
			must(t, os.Chmod(dir, 0o777))
			return dir
		},
		"another user's": func(t *testing.T, dir string) string {
			if os.Chown(dir, os.Geteuid()+1, -1) != nil {
				t.Skip("needs root")
			}
			return dir
		},
		"once named on the command line": func(_ *testing.T, dir string) string {
			sweep(dir, nil)
			return dir
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("TMPDIR", t.TempDir())
			path := change(t, killed(t, ""))
			if calls := sweep("", nil); len(calls) > 0 || !exists(path) {
				t.Errorf("stopped %q; the directory exists: %t", calls, exists(path))
			}
		})
	}
}

func TestRunningListsOnlyLiveDevs(t *testing.T) {
	registry := filepath.Join(t.TempDir(), "devs")
	announce := func(api string) (withdraw func()) {
		t.Setenv("TMPDIR", t.TempDir()) // each terminal has its own
		withdraw, err := devdir.Announce(registry, api)
		must(t, err)
		t.Cleanup(withdraw)
		return withdraw
	}

	announce("127.0.0.1:7700")
	announce("\x1b[2J")
	withdraw := announce("127.0.0.1:7800")
	withdraw()
	ofKilled := filepath.Join(registry, "killed")
	must(t, os.WriteFile(ofKilled, []byte("127.0.0.1:7900"), 0o600))

	if got := devdir.Running(registry); !slices.Equal(got, []string{"127.0.0.1:7700"}) {
		t.Errorf("running: %q", got)
	}

	announce("127.0.0.1:8000")
	if got := devdir.Running(registry); len(got) != 2 || exists(ofKilled) {
		t.Errorf("after another start, running: %q; the killed dev's file exists: %t", got, exists(ofKilled))
	}
}
