package config

import (
	"cmp"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// nobody is the user that the instances of a root node have by default.
const nobody = "65534"

// parseUser reads NAME or UID, with :GROUP or :GID. It never returns root, nor
// a number that means "no change" to the kernel.
func parseUser(s string) (uid, gid int, err error) {
	name, group, _ := strings.Cut(s, ":")
	u, err := user.Lookup(name)
	if err != nil {
		if u, err = user.LookupId(name); err != nil {
			u = &user.User{Uid: name, Gid: name} // a number need not be known here
		}
	}
	if g, err := user.LookupGroup(group); err == nil {
		group = g.Gid
	}
	u.Gid = cmp.Or(group, u.Gid)
	for _, n := range []struct {
		text string
		to   *int
	}{{u.Uid, &uid}, {u.Gid, &gid}} {
		v, err := strconv.ParseInt(n.text, 10, 32)
		switch {
		case err != nil || v < 0:
			return 0, 0, fmt.Errorf("%q is not a known user or group, or a valid ID; use NAME, UID or UID:GID", n.text)
		case v == 0:
			return 0, 0, fmt.Errorf("%q is root, and instances never run as root; omit the flag to use uid %s", s, nobody)
		}
		*n.to = int(v)
	}
	return uid, gid, nil
}

// User returns the user and group of --instance-user, or its default for a root node.
func (c *Config) User() (uid, gid int, err error) { return parseUser(cmp.Or(c.InstanceUser, nobody)) }

// isOwnUser reports whether processes run as the node's own user, given the uid of [Config.User].
func (c *Config) isOwnUser(uid int) bool {
	own := os.Geteuid()
	return uid == own || (c.InstanceUser == "" && own != 0)
}

// ProcessUser returns the user and group that process instances run as, or zeros for
// the node's own. That is never root, which could read the token file and kill the node.
func (c *Config) ProcessUser(log *slog.Logger) (uid, gid int, err error) {
	if uid, gid, err = c.User(); err != nil {
		return 0, 0, err
	}
	if c.isOwnUser(uid) {
		groups, _ := os.Getgroups()
		groups = slices.DeleteFunc(groups, func(g int) bool { return g == os.Getegid() })
		log.Info("running instances as the node's user, with its supplementary groups", "uid", os.Geteuid(), "groups", groups)
		return 0, 0, nil
	}
	if c.UsesPortableDriver(runtime.GOOS) {
		return uid, gid, nil // that driver refuses them, with its own remedy
	}
	if why := process.CanRunAs(uid, gid); why != nil {
		return 0, 0, fsm.Errorf(fsm.Invalid, "instance user", cmp.Or(c.InstanceUser, nobody), "cannot be used: %v", why).
			WithHint("run the node as root with the capabilities to switch users (%s), or run it as the instance user and omit --instance-user", permit.RootDropIn)
	}
	return uid, gid, nil
}
