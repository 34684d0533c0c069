package volumes_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pacelinehq/paceline/volumes"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var data = volumes.Identity{Group: "db", Name: "data", ID: "0123456789abcdef", Generation: 1}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, says string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), says) {
		t.Errorf("got %v, want %q", err, says)
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func markerOf(s *volumes.Store, id volumes.Identity) string {
	return filepath.Join(filepath.Dir(s.DataDir(id)), "volume.json")
}

func rowsOf(s *volumes.Store, id volumes.Identity) string {
	return filepath.Join(s.DataDir(id), "rows")
}

// usedStore returns a store whose volume has been seen with a file.
func usedStore(t *testing.T) *volumes.Store {
	s := volumes.NewStore(filepath.Join(t.TempDir(), "volumes"))
	must(t, s.Create(data))
	must(t, s.Check(data))
	must(t, os.WriteFile(rowsOf(s, data), []byte("1"), 0o600))
	must(t, s.Check(data))
	return s
}

func TestADamagedDirectoryIsNeverUsed(t *testing.T) {
	withMarker := func(text string) func(*volumes.Store) error {
		return func(s *volumes.Store) error { return os.WriteFile(markerOf(s, data), []byte(text), 0o600) }
	}

	for name, c := range map[string]struct {
		damage      func(*volumes.Store) error
		says        string
		isAdoptable bool
	}{
		"gone":      {func(s *volumes.Store) error { return os.RemoveAll(s.Root()) }, "does not exist", false},
		"no data":   {func(s *volumes.Store) error { return os.RemoveAll(s.DataDir(data)) }, "data does not exist", false},
		"emptied":   {func(s *volumes.Store) error { return os.Remove(rowsOf(s, data)) }, "is empty now", true},
		"unmarked":  {func(s *volumes.Store) error { return os.Remove(markerOf(s, data)) }, "no valid volume.json", true},
		"truncated": {withMarker(`{"format":1,`), "no valid volume.json", true},
		"foreign":   {withMarker(`{"format":1,"group":"shop","state":"active"}`), "another volume", true},
		"newer":     {withMarker(`{"format":2}`), "newer release", false},
		"retired":   {func(s *volumes.Store) error { return s.Retire(data) }, "is retired", true},
		"new disk": {func(s *volumes.Store) error {
			must(t, os.Remove(rowsOf(s, data)))
			return os.Mkdir(filepath.Join(s.DataDir(data), "lost+found"), 0o700)
		}, "is empty now", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := usedStore(t)
			must(t, c.damage(s))

			_ = s.Activate(data, time.Time{}, nil)
			wantError(t, s.Check(data), c.says)

			_ = s.Activate(data, time.Unix(1, 0), nil)
			if err := s.Check(data); (err == nil) != c.isAdoptable {
				t.Errorf("after an adoption: %v", err)
			}
		})
	}
}

func TestAnAdoptionCountsOnce(t *testing.T) {
	s := usedStore(t)
	must(t, s.Activate(data, time.Unix(1, 0), nil))
	must(t, s.Check(data))

	must(t, os.Remove(rowsOf(s, data)))
	must(t, s.Activate(data, time.Unix(1, 0), nil))
	wantError(t, s.Check(data), "is empty now")
}

func TestOnlyACompleteCopyBecomesActive(t *testing.T) {
	s := volumes.NewStore(t.TempDir())
	receive := func() error {
		_, err := s.Receive(data)
		return err
	}

	must(t, receive())
	must(t, os.WriteFile(rowsOf(s, data), []byte("1"), 0o600))
	must(t, s.MarkComplete(data, 1))
	must(t, receive())
	must(t, s.Activate(data, time.Time{}, nil))
	wantError(t, s.Check(data), "is incoming")
	wantError(t, s.Create(data), "is incoming")

	must(t, s.MarkComplete(data, 2))
	wantError(t, s.Check(data), "is complete")
	must(t, s.Activate(data, time.Time{}, nil))
	must(t, s.Check(data))

	wantError(t, receive(), "is active")
	wantError(t, s.MarkComplete(data, 3), "is active")
	must(t, s.Retire(data))
	wantError(t, receive(), "is retired")
	must(t, os.Remove(markerOf(s, data)))
	wantError(t, receive(), "no valid volume.json")
}

func TestNoIdentityLeadsOutOfTheStore(t *testing.T) {
	s := volumes.NewStore(filepath.Join(t.TempDir(), "volumes"))
	for _, id := range []volumes.Identity{
		{Group: "../db", Name: "data", ID: data.ID, Generation: 1},
		{Group: "db", Name: "a/b", ID: data.ID, Generation: 1},
		{Group: "db", Name: "data", ID: "/../../etc", Generation: 1},
		{},
	} {
		_, err := s.Receive(id)
		wantError(t, err, "is not the identity")
		wantError(t, s.Create(id), "is not the identity")
		wantError(t, s.Delete(id), "is not the identity")
	}
}

func TestDeleteFollowsNoLinkAndSparesForeignData(t *testing.T) {
	s := usedStore(t)
	outside := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(outside, nil, 0o600))
	must(t, os.Symlink(filepath.Dir(outside), filepath.Join(s.DataDir(data), "link")))

	renamed := data
	renamed.Generation = 2
	must(t, os.Rename(filepath.Dir(s.DataDir(data)), filepath.Dir(s.DataDir(renamed))))
	must(t, s.Delete(renamed))
	must(t, os.Rename(filepath.Dir(s.DataDir(renamed)), filepath.Dir(s.DataDir(data))))
	must(t, s.Check(data))

	must(t, os.Chmod(s.DataDir(data), 0o500))
	must(t, s.Delete(data))
	list, err := s.List()
	if err != nil || len(list) > 0 || !exists(outside) {
		t.Errorf("left: %v, %v; the file outside: %t", list, err, exists(outside))
	}
}
