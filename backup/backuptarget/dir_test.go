package backuptarget_test

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/backup/backuptarget"
)

func TestOnlyRootIsToldAboutNFS(t *testing.T) {
	denied := &fs.PathError{Op: "open", Path: "/mnt/backups", Err: syscall.EACCES}

	for uid, want := range map[int]bool{0: true, 999: false} {
		if err := backuptarget.WithHint(denied, uid); strings.Contains(err.Error(), "anonuid=") != want {
			t.Errorf("uid %d: got %v", uid, err)
		}
	}
}
