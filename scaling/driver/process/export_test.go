//go:build linux

package process

import (
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/fsm"
)

// PollExit is how exits are noticed where the kernel has no pidfd.
var PollExit = pollExit

// HasEnv reports whether a process was started with some variables.
var HasEnv = hasEnv

// ForkWithLineage starts a process with a lineage.
var ForkWithLineage = forkWithLineage

// CgroupDirs finds a process's own groups.
var CgroupDirs = cgroupDirs

// Reap takes the exit status of a child.
var Reap = reap

// ReapRound is one round of the reaper of orphans.
func (d *Driver) ReapRound(last map[int]uint64) map[int]uint64 { return d.reapRound(last) }

// LimitUnified makes the group of an instance below a group of version 2.
func LimitUnified(base, id string, r fsm.Resources) ([]string, string) {
	return findCgroups(base).create(id, r)
}

// StatFields reads the state, parent and start from a line of /proc/<pid>/stat.
func StatFields(line string) (state byte, ppid int, start uint64, err error) {
	p, err := parseStat(1, []byte(line))
	return p.state, p.ppid, p.start, err
}

// NoCgroups says why this machine has no cgroups for instances, "" if it has.
func NoCgroups() string { return findCgroups("").why }

// As runs f with the rights of another user.
var As = as

// Unusable is the error of a launch that the system has refused.
var Unusable = unusable

// ExposesBeside is [Driver.Exposes] for instances of a user, 0 for the node's, that Landlock keeps out of a directory.
func ExposesBeside(private, file string, uid int) bool {
	return Sandboxed(Config{UID: uid, Private: []string{private}}, "", "", "/etc").Exposes(file)
}

// PlainLogs makes instances write their logs by themselves, as in a binary without a log writer.
func PlainLogs(c *Config) { c.plainLogs = true }

// HasLandlock reports whether the kernel can enforce all file rules.
func HasLandlock() bool { return landlockABI() >= landlockTruncateABI }

// Sandboxed returns a driver with only a sandbox, even if its private directory is a temporary one.
func Sandboxed(c Config, secrets, mountinfo, etc string) *Driver {
	d := &Driver{cfg: c, allow: c.Allow, secrets: secrets}
	private, _ := followLinks(c.Private[0])
	d.resolveSandbox([]string{private}, parseMounts(mountinfo), etc)
	return d
}

// Confined runs f as the node's user, under the rules of an instance.
func (d *Driver) Confined(f func(), artifact string, own ...string) error {
	c, err := d.confine(artifact, own...)
	if err != nil {
		return err
	}
	defer c.close()

	return Config{}.user().start(&syscall.SysProcAttr{}, c, func() error {
		f()
		return nil
	})
}

// ResolveAllowed returns the file that a command outside an artifact executes.
func (d *Driver) ResolveAllowed(command string) (string, error) { return d.resolve("", command) }

// CPUOfPS reads the CPU time from a line of ps.
func CPUOfPS(line string) (time.Duration, error) {
	row, err := parsePS(line)
	return row.cpu, err
}

// LimitsTasks reports whether this machine has a pids cgroup for instances.
func LimitsTasks() bool { return findCgroups("").pids != "" }

// ForgetPidsController makes the next launches do without a limit of tasks.
func (d *Driver) ForgetPidsController() { d.cgroups.pids = "" }

// ForgetCgroups makes the next launches do without groups.
func (d *Driver) ForgetCgroups() { d.cgroups = findCgroups("off") }
