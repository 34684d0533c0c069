//go:build linux

package process

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// launchError explains why the process of an instance could not be spawned. It
// blames the template only for errors that are known to be about the program.
func (d *Driver) launchError(i *instance, command, file string, err error) error {
	failure, ok := errors.AsType[*os.PathError](err)
	if !ok || failure.Op != "fork/exec" {
		return fsm.Errorf(fsm.Unavailable, "instance", i.id, "cannot be launched: %v", err)
	}

	if isAny(err, unix.ENOENT, unix.EACCES, unix.ENOTDIR) {
		if missing := d.missingInterpreter(command, file, i.rec.Artifact); missing != nil {
			return missing
		}
	}

	hasNUL := func(s string) bool { return strings.Contains(s, "\x00") }
	if slices.ContainsFunc(i.env, hasNUL) || slices.ContainsFunc(i.rec.Argv, hasNUL) {
		return fsm.Errorf(fsm.Invalid, "command", command, "has a NUL byte in an argument or a variable; pass a binary secret with --secret-file")
	}

	aboutProgram := isAny(err, unix.ENOENT, unix.EACCES, unix.ENOTDIR, unix.ENOEXEC, unix.E2BIG, unix.ELOOP,
		unix.ENAMETOOLONG, unix.EISDIR, unix.ELIBBAD, unix.ETXTBSY)
	if aboutProgram || isNodeFault(err) {
		return unusable(command, err)
	}
	return driver.UnknownLaunch(fsm.Errorf(fsm.Unavailable, "command", command, "cannot be launched on this node: %v", err))
}
