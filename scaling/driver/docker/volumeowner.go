package docker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/client"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/fileowner"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// maxPasswd is how much of an image's /etc/passwd is read.
const maxPasswd = 1 << 20

// owner is a user and a group, by number.
type owner struct{ uid, gid int }

// parseOwner reads UID or UID:GID. A group's name counts as 0: no volume is open to its group.
func parseOwner(text string) (o owner, ok bool) {
	user, group, _ := strings.Cut(text, ":")
	uid, err := strconv.Atoi(user)
	gid, _ := strconv.Atoi(group)
	return owner{uid, gid}, err == nil && uid >= 0 && gid >= 0
}

// volumeUser is the "uid:gid" of containers with volumes; empty if they have their image's.
func (d *Driver) volumeUser() string { return cmp.Or(d.cfg.VolumeUser, d.cfg.User) }

// VolumeOwner implements [driver.VolumeDriver].
func (d *Driver) VolumeOwner() (uid, gid int, ok bool) {
	o, ok := parseOwner(d.volumeUser())
	return o.uid, o.gid, ok
}

// openVolumes gives the empty volumes of a container to its user. It never changes the owner of data, or of another group's volume.
func (d *Driver) openVolumes(ctx context.Context, s driver.Spec, img image, who runAs) error {
	if len(s.Mounts.Volumes) == 0 {
		return nil
	}
	user, err := d.ownerFor(ctx, img, cmp.Or(who.user, img.user()))
	if err != nil {
		return err
	}

	if err := d.checkCanBackUp(s, user); err != nil {
		return err
	}

	for _, v := range s.Mounts.Volumes {
		info, err := os.Stat(v.Dir)
		switch {
		case err != nil, v.Guest:
		case !v.IsEmpty():
			err = checkAccess(v, info, user, who.isReplaced && !v.ReadOnly)
		case user.uid == 0:
			openToAll(v, info, startsAsImage(s, v))
		default:
			err = d.giveVolume(ctx, img, v, info, user)
		}
		if err != nil {
			return fsm.Errorf(fsm.Unavailable, "volume", v.Name, "cannot be opened: %v", err)
		}
	}
	return nil
}

// checkCanBackUp refuses a user whose files neither this process nor a helper could read.
func (d *Driver) checkCanBackUp(s driver.Spec, user owner) error {
	if !hasOwnUser(s) || os.Geteuid() == 0 || user.uid == os.Geteuid() || CanRunHelpers() {
		return nil
	}
	return fsm.Errorf(fsm.Unavailable, "node", d.cfg.Node, "could not back up the volumes of user %d: %v", user.uid, errNotStatic)
}

// ownerFor returns the numbers of a container's user.
func (d *Driver) ownerFor(ctx context.Context, img image, user string) (owner, error) {
	name, _, _ := strings.Cut(user, ":")
	o, isNumeric := parseOwner(user)
	if isNumeric || name == "" || name == "root" {
		return o, nil
	}

	o, err := d.lookUpName(ctx, img, name)
	if fsm.KindOf(err) == fsm.Invalid { // the engine may yet find the name, or refuses the start
		return owner{}, nil
	}
	return o, err
}

// checkAccess refuses data that a container's user could not open. A user whom the node has chosen must be able to
// write it; any other may be meant only to read it, or may have a group that the node does not know of.
func checkAccess(v driver.Volume, info fs.FileInfo, user owner, mustWrite bool) error {
	uid, gid, known := fileowner.Of(info)
	isOpen := info.Mode()&0o011 != 0
	if mustWrite {
		isOpen = info.Mode()&0o002 != 0 || (gid == user.gid && info.Mode()&0o020 != 0)
	}
	if !known || isOpen || user.uid == 0 || user.uid == uid {
		return nil
	}
	return fmt.Errorf("it is not writable by the container's user; deploy with --user %d:%d, or run: chown -R %d:%d %s", uid, gid, user.uid, user.gid, v.Dir)
}

// openToAll is for an image that begins as root: it may change to a user who must pass through. The directory above
// keeps out the host's users.
func openToAll(v driver.Volume, info fs.FileInfo, keepsImageMode bool) {
	uid, _, _ := fileowner.Of(info)
	isAsCreated := uid == os.Geteuid() && info.Mode().Perm() == 0o700
	if isAsCreated || !keepsImageMode {
		_ = os.Chmod(v.Dir, 0o755) // if it is another user's, an earlier start has given it that owner
	}
}

func (d *Driver) giveVolume(ctx context.Context, img image, v driver.Volume, info fs.FileInfo, o owner) error {
	mode := fs.FileMode(0o700)
	if v.Shared { // guests may have other users; the directory above keeps out those of the host
		mode = 0o755
	}

	uid, _, _ := fileowner.Of(info)
	if uid != o.uid || (v.Shared && info.Mode().Perm() == 0o700) {
		_ = os.Chmod(v.Dir, mode) // another user's gets it below, or keeps its own
	}
	if uid == o.uid {
		return nil
	}

	err := os.Chown(v.Dir, o.uid, o.gid)
	if errors.Is(err, fs.ErrPermission) {
		return d.chown(ctx, img, v.Dir, o, mode)
	}
	return err
}

func (c *container) readFile(ctx context.Context, name string) (content []byte, err error) {
	err = c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		result, err := api.CopyFromContainer(ctx, c.name, client.CopyFromContainerOptions{SourcePath: name})
		if err != nil {
			return err
		}
		defer result.Content.Close() //nolint:errcheck // only read

		archive := tar.NewReader(result.Content)
		if _, err := archive.Next(); err != nil {
			return err
		}
		content, err = io.ReadAll(io.LimitReader(archive, maxPasswd))
		return err
	})
	return content, err
}

// chown has the engine change the owner of a directory, for a node that is not root. Unpacking
// an archive over a mounted directory sets its owner and mode, and keeps its files.
func (d *Driver) chown(ctx context.Context, img image, dir string, o owner, mode fs.FileMode) error {
	const name = ".paceline-volume"

	var content bytes.Buffer
	archive := tar.NewWriter(&content)
	entry := &tar.Header{Typeflag: tar.TypeDir, Name: name + "/", Mode: int64(mode), Uid: o.uid, Gid: o.gid, ModTime: time.Now()}
	if err := errors.Join(archive.WriteHeader(entry), archive.Close()); err != nil {
		return err
	}

	return d.withScratch(ctx, img, []mount.Mount{{Type: mount.TypeBind, Source: dir, Target: "/" + name}}, func(c *container) error {
		return d.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
			_, err := api.CopyToContainer(ctx, c.name, client.CopyToContainerOptions{DestinationPath: "/", Content: &content})
			return err
		})
	})
}
