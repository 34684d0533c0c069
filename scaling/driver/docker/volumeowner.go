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
	"path"
	"strconv"
	"strings"
	"time"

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

// openVolumes gives the empty volumes of a created container to its user. It never changes the owner of data.
func (d *Driver) openVolumes(ctx context.Context, c *container, volumes []driver.Volume) error {
	for _, v := range volumes {
		var err error
		if v.IsEmpty() {
			err = c.takeVolume(ctx, v)
		} else {
			err = d.checkWritable(v)
		}
		if err != nil {
			return fsm.Errorf(fsm.Unavailable, "volume", v.Name, "cannot be opened: %v", err)
		}
	}
	return nil
}

// checkWritable refuses data of another user than the one that this node gives containers.
func (d *Driver) checkWritable(v driver.Volume) error {
	info, err := os.Stat(v.Dir)
	if err != nil {
		return err
	}

	uid, gid, isForced := d.VolumeOwner()
	ownerUID, ownerGID, known := fileowner.Of(info)
	isOpen := info.Mode()&0o002 != 0 || (ownerGID == gid && info.Mode()&0o020 != 0)
	if isForced && known && ownerUID != uid && !isOpen {
		return fmt.Errorf("it is not writable by the container's user; run: chown -R %d:%d %s", uid, gid, v.Dir)
	}
	return nil
}

func (c *container) takeVolume(ctx context.Context, v driver.Volume) error {
	o, err := c.user(ctx)
	if err != nil {
		return err
	}
	info, err := os.Stat(v.Dir)
	if err != nil {
		return err
	}

	uid, _, _ := fileowner.Of(info)
	switch {
	case o.uid == 0:
		// An image that begins as root may change to a user who must pass through. The directory above keeps out the host's users.
		_ = os.Chmod(v.Dir, 0o755) // if it is another user's, an earlier start has given it that owner
		return nil
	case o.uid == uid:
		return nil
	}

	_ = os.Chmod(v.Dir, 0o700) // it has this mode unless another image has had it
	err = os.Chown(v.Dir, o.uid, o.gid)
	if errors.Is(err, fs.ErrPermission) {
		return c.chown(ctx, v.Path, o)
	}
	return err
}

// user returns whom a created container will run as.
func (c *container) user(ctx context.Context) (owner, error) {
	found, err := c.inspect(ctx)
	if err != nil {
		return owner{}, err
	}

	name, _, _ := strings.Cut(found.Config.User, ":")
	o, isNumeric := parseOwner(found.Config.User)
	if isNumeric || name == "" || name == "root" {
		return o, nil
	}

	passwd, err := c.readFile(ctx, "/etc/passwd")
	if err != nil && !isNotFound(err) {
		return owner{}, err
	}
	for line := range strings.Lines(string(passwd)) {
		fields := strings.Split(line, ":")
		if len(fields) > 3 && fields[0] == name {
			o, _ = parseOwner(fields[2] + ":" + fields[3])
			return o, nil
		}
	}
	return owner{}, nil // the engine refuses the start, and that blames the image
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

// chown has the engine change the owner of a mounted directory, for a node that is not root. Unpacking
// an archive over a directory sets its owner and mode, and keeps its files.
func (c *container) chown(ctx context.Context, dir string, o owner) error {
	var content bytes.Buffer
	archive := tar.NewWriter(&content)
	entry := &tar.Header{Typeflag: tar.TypeDir, Name: path.Base(dir) + "/", Mode: 0o700, Uid: o.uid, Gid: o.gid, ModTime: time.Now()}
	if err := errors.Join(archive.WriteHeader(entry), archive.Close()); err != nil {
		return err
	}

	return c.engine.call(ctx, func(ctx context.Context, api *client.Client) error {
		_, err := api.CopyToContainer(ctx, c.name, client.CopyToContainerOptions{DestinationPath: path.Dir(dir), Content: &content})
		return err
	})
}
