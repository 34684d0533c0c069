//go:build unix

package durable_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

// writers are all ways to write "new" to a path durably.
var writers = []struct {
	name     string
	replaces bool
	write    func(t *testing.T, path string) error
}{
	{"WriteFile", true, func(_ *testing.T, path string) error { return durable.WriteFile(path, []byte("new")) }},
	{"Commit", true, func(t *testing.T, path string) error { return streamed(t, path, (*durable.File).Commit) }},
	{"CommitNew", false, func(t *testing.T, path string) error { return streamed(t, path, (*durable.File).CommitNew) }},
	{"CommitNew without links", false, func(t *testing.T, path string) error {
		durable.WithoutLinks(t)
		return streamed(t, path, (*durable.File).CommitNew)
	}},
}

func streamed(t *testing.T, path string, commit func(*durable.File, string) error) error {
	f := begin(t, path)
	defer f.Discard()
	return commit(f, path)
}

func begin(t *testing.T, path string) *durable.File {
	t.Helper()
	f, err := durable.Create(path, 0o600)
	must(t, err)

	_, err = f.Write([]byte("new"))
	must(t, err)
	return f
}

// A power cut keeps only what was synced. So the content is synced before it has the name, and the name afterwards.
func TestContentIsSyncedBeforeItsName(t *testing.T) {
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "file")

			var syncs []string
			durable.OnSync(t, func(f *os.File) error {
				what := "content " + read(f.Name())
				if filepath.Clean(f.Name()) == dir {
					what = "directory"
				}
				syncs = append(syncs, what+", path "+read(path))
				return nil
			})
			must(t, w.write(t, path))

			if want := []string{"content new, path missing", "directory, path new"}; !slices.Equal(syncs, want) {
				t.Errorf("synced %q, want %q", syncs, want)
			}
			wantNames(t, dir, "file")
		})
	}
}

func TestExistingFile(t *testing.T) {
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "file")
			must(t, os.WriteFile(path, []byte("old"), 0o600))

			err := w.write(t, path)

			want, wantErr := "old", fs.ErrExist
			if w.replaces {
				want, wantErr = "new", nil
			}
			if got := read(path); got != want || !errors.Is(err, wantErr) {
				t.Errorf("got %q and error %v, want %q and %v", got, err, want, wantErr)
			}
			wantNames(t, dir, "file")
		})
	}
}

func TestFailedSyncOfTheContentLeavesTheOldFile(t *testing.T) {
	for _, w := range writers {
		t.Run(w.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, "file")
			must(t, os.WriteFile(path, []byte("old"), 0o600))
			durable.OnSync(t, func(*os.File) error { return syscall.ENOSPC })

			if err := w.write(t, path); !errors.Is(err, syscall.ENOSPC) || read(path) != "old" {
				t.Errorf("got %q and error %v", read(path), err)
			}
			wantNames(t, dir, "file")
		})
	}
}

// The program's own directories must sync. One that a user chose may be on a file system that cannot.
func TestFailedSyncOfTheDirectory(t *testing.T) {
	for _, w := range writers {
		for _, failure := range []error{syscall.EIO, syscall.EINVAL, syscall.ENOTSUP} {
			t.Run(w.name+"/"+failure.Error(), func(t *testing.T) {
				dir := t.TempDir()
				durable.OnSync(t, func(f *os.File) error {
					if filepath.Clean(f.Name()) == dir {
						return failure
					}
					return nil
				})

				var want error
				if failure == syscall.EIO || w.name == "WriteFile" {
					want = failure
				}
				if err := w.write(t, filepath.Join(dir, "file")); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			})
		}
	}
}

func TestFailedSyncIsNotForgotten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	f := begin(t, path)
	defer f.Discard()

	durable.OnSync(t, func(*os.File) error { return syscall.EIO })
	first := f.Commit(path)
	durable.OnSync(t, func(*os.File) error { return nil })
	second := f.Commit(path)

	if first == nil || second == nil || read(path) != "missing" {
		t.Errorf("the commits returned %v and %v, and the file is %s", first, second, read(path))
	}
}

func TestRenameAndMkdirAllSyncEachChangedDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	must(t, os.WriteFile("file", nil, 0o600))

	var synced []string
	durable.OnSync(t, func(f *os.File) error {
		synced = append(synced, filepath.Clean(f.Name()))
		return nil
	})
	must(t, durable.MkdirAll("a/b/", 0o700))
	must(t, durable.MkdirAll("a", 0o700))
	must(t, durable.Rename("file", "a/b/file"))

	if want := []string{"a", ".", "a/b", "."}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
}

func TestWriteUnsynced(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "file")
	durable.OnSync(t, func(*os.File) error { return errors.New("synced") })

	must(t, durable.WriteUnsynced(path, []byte("longer")))
	must(t, durable.WriteUnsynced(path, []byte("new")))

	if got := read(path); got != "new" {
		t.Errorf("got %q", got)
	}
	wantNames(t, dir, "file")
}

func TestLongestName(t *testing.T) {
	path := filepath.Join(t.TempDir(), strings.Repeat("€", 85))
	must(t, streamed(t, path, (*durable.File).Commit))
}

func read(path string) string {
	content, err := os.ReadFile(path)
	if err != nil {
		return "missing"
	}
	return string(content)
}

func wantNames(t *testing.T, dir string, want ...string) {
	t.Helper()
	got, err := fs.Glob(os.DirFS(dir), "*")
	must(t, err)

	if !slices.Equal(got, want) {
		t.Errorf("the directory has %q, want %q", got, want)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
