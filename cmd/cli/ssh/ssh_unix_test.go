//go:build unix

package ssh_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli/ssh"
)

func TestSocketsNeedAPrivateDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	err := errors.Join(os.Mkdir("own", 0o700), os.Mkdir("open", 0o700), os.Chmod("open", 0o755), os.Symlink("own", "link"), os.Mkdir("foreign", 0o700))
	if err != nil {
		t.Fatal(err)
	}
	isGivenAway := os.Chown("foreign", os.Geteuid()+1, -1) == nil // only root can

	for dir, want := range map[string]bool{"own": true, "open": false, "link": false, "foreign": !isGivenAway, filepath.Join("own", "missing"): false} {
		if got := ssh.IfPrivate(dir) != ""; got != want {
			t.Errorf("%s is private: %t", dir, got)
		}
	}
}

func TestOpenReportsWhyAnAccountRunsNoCommand(t *testing.T) {
	const advice = `Please login as the user "ubuntu" rather than the user "root".`
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "ssh"), []byte("#!/bin/sh\necho '"+advice+"'; echo; exit 142\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)

	_, err := ssh.Open(t.Context(), ssh.Target{User: "root", Host: "web"})
	if want := "ssh root@web: " + advice; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
