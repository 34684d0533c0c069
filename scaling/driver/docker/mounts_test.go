//go:build linux

package docker_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

func TestAGuestLeavesAnEmptyVolumeToItsOwner(t *testing.T) {
	n := open(t)
	owner := app("owner", "")
	owner.Mounts.Volumes = newVolume(t)
	owner.Mounts.Volumes[0].Shared = true
	n.run(t, owner)

	v := owner.Mounts.Volumes[0]
	v.Shared, v.Guest = false, true
	guest := app("guest", "")
	guest.Group, guest.Container, guest.Mounts.Volumes = "front", &fsm.Container{User: "1234"}, []driver.Volume{v}
	n.run(t, guest)

	wantOwner(t, v, "65534:65534 755")
	n.wantUsers(t, owner.Mounts.Volumes, 2)
}

// fillInPlace stands in for a node, which would use a directory beside the volume.
type fillInPlace struct {
	dir   string
	owner *driver.Owner
}

func (f *fillInPlace) Fill(_ context.Context, fill driver.Fill) error {
	f.owner = fill.Owner
	if err := fill.Copy(f.dir); err != nil {
		return err
	}
	return os.Chown(f.dir, fill.Owner.UID, fill.Owner.GID)
}

func TestASeedBecomesTheContainersOwnFiles(t *testing.T) {
	n := open(t)
	s := app("seeded", "")
	s.Mounts.Volumes = newVolume(t)
	v := &s.Mounts.Volumes[0]
	filler := &fillInPlace{dir: v.Dir}
	v.SeedDir, v.New = t.TempDir(), filler
	must(t, os.WriteFile(filepath.Join(v.SeedDir, "rows"), []byte("1"), 0o444))
	n.run(t, s)

	info, err := os.Stat(filepath.Join(v.Dir, "rows"))
	must(t, err)
	if info.Mode() != 0o644 || filler.owner.UID != 65534 {
		t.Errorf("the file has the mode %s, and is for user %d", info.Mode(), filler.owner.UID)
	}
}

func TestOnlyATrustingNodeMountsInsideAVolume(t *testing.T) {
	n := open(t)
	s := app("nested", "")
	s.Mounts.Volumes, s.MountInVolume = newVolume(t), "/var/data/key"
	s.Files, s.FilePaths = map[string][]byte{"key": []byte("1")}, map[string]string{"key": s.MountInVolume}
	wantError(t, n.Prefetch(t.Context(), s), fsm.Forbidden, "--trust-deployers")
	n.refuses(t, s, fsm.Forbidden, "--trust-deployers")

	n.cfg.TrustsDeployers = true
	n.reopen(t)
	n.run(t, s)
}
