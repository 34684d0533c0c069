package node

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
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
			return 0, 0, fmt.Errorf("%q is neither known on this machine nor a number; give NAME or UID, or UID:GID", n.text)
		case v == 0:
			return 0, 0, fmt.Errorf("%q is root, and instances never run as root; leave it out for uid %s", s, nobody)
		}
		*n.to = int(v)
	}
	return uid, gid, nil
}

// instanceUser returns the user and group that instances run as, zeros for the
// node's own. That is never root: its instances could read the file of tokens and
// end the node.
func (n *Node) instanceUser() (uid, gid int, err error) {
	asked := n.cfg.InstanceUser
	if uid, gid, err = parseUser(cmp.Or(asked, nobody)); err != nil {
		return 0, 0, err
	}
	if own := os.Geteuid(); uid == own || asked == "" && own != 0 {
		groups, _ := os.Getgroups()
		groups = slices.DeleteFunc(groups, func(g int) bool { return g == os.Getegid() })
		n.log.Info("instances run as this node's own user, with its supplementary groups", "uid", own, "groups", groups)
		return 0, 0, nil
	}
	if why := process.CanRunAs(uid, gid); why != nil {
		return 0, 0, fsm.Errorf(fsm.Invalid, "instance user", cmp.Or(asked, nobody), "cannot be used: %v", why).
			WithHint("run the node as root with these capabilities, or as the user that its instances shall have and without --instance-user")
	}
	return uid, gid, nil
}
