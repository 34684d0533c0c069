package filetree_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/filetree"
)

func TestSetModTimeStaysInItsTree(t *testing.T) {
	dir, outside := t.TempDir(), t.TempDir()
	date := time.Date(2030, 1, 31, 12, 0, 0, 0, time.UTC)

	err := errors.Join(os.Mkdir(dir+"/bin", 0o700), os.WriteFile(dir+"/bin/web", nil, 0o400), os.Symlink(outside, dir+"/bin/python"))
	if err := errors.Join(err, filetree.SetModTime(t.Context(), dir, date)); err != nil {
		t.Fatal(err)
	}

	for path, isDated := range map[string]bool{dir: true, dir + "/bin": true, dir + "/bin/web": true, outside: false} {
		if got := filetree.ModTime(path); got.Equal(date) != isDated {
			t.Errorf("%s has the date %v", path, got)
		}
	}
}
