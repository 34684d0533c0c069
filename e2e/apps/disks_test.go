//go:build linux

package apps_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// The ioctl EXT4_IOC_SHUTDOWN, with the flag that writes neither data nor the journal.
const ext4Shutdown, withoutFlush = 0x8004587D, 2

// diskCluster gives each node a file system of its own, so that a power cut loses what was not synced.
type diskCluster struct{ *shop }

func startDiskCluster(t *testing.T) *diskCluster {
	c := &diskCluster{newShop(t)}
	for _, n := range c.nodes {
		dir := c.dataDir(n)
		if _, err := c.shell("mkdir " + dir + "; mkfs.ext4 -q " + dir + ".img 2G; " + mountImage(dir)); err != nil {
			t.Skipf("a file system in a file cannot be mounted: %v", err)
		}

		t.Cleanup(func() {
			if err := errors.Join(harness.KillDescendants(), exec.Command("umount", "--lazy", dir).Run()); err != nil {
				t.Errorf("cannot unmount %s: %v", dir, err)
			}
		})
	}

	c.startAll()
	return c
}

// mountImage mounts a new copy of the image. A mount namespace of another program may still have the file system that
// was shut down, and its device would later write old blocks over the new ones.
func mountImage(dir string) string {
	return fmt.Sprintf("cp --sparse=always %s.img %[1]s.next; mv %[1]s.next %[1]s.img; mount -o loop %[1]s.img %[1]s", dir)
}

// loseUnsynced cuts a node's power, and mounts its disk as the next boot would find it.
func (c *diskCluster) loseUnsynced(n *node) {
	dir := c.dataDir(n)
	c.cutPower(n)

	// Without this file, a cut that loses nothing would go unnoticed.
	const unsynced = "not synced"
	control := filepath.Join(dir, "control")
	must(c.t, os.WriteFile(control, []byte(unsynced), 0o600))

	root, err := os.Open(dir)
	must(c.t, err)
	must(c.t, errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), ext4Shutdown, withoutFlush), root.Close()))

	c.eventually("the disk of "+n.name+" to be unused", func() error { return unix.Unmount(dir, 0) })
	c.sh(mountImage(dir))

	if kept, _ := os.ReadFile(control); string(kept) == unsynced {
		c.t.Fatal("the power cut has kept a file that was not synced")
	}
}

// cutAll freezes all agents first, so that none reacts to the end of another.
func (c *diskCluster) cutAll() {
	for _, n := range c.nodes {
		must(c.t, n.process.Signal(unix.SIGSTOP))
	}
	c.interrupt(c.loseUnsynced, nil, c.nodes...)
}
