//go:build linux

package process

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
)

// sandbox decides which paths are closed to instances; landlock.go enforces it. See "Sandbox" in DESIGN.md.
type sandbox struct {
	user    user
	mounts  []mount
	etc     string   // "/etc", except in tests
	allowed []string // [Config.Allow] without links

	// These paths have no links. Hidden includes private, and all are empty if instances are not confined.
	private, hidden, readOnly []string
	// unprotected should be hidden or read-only, but lie in a directory that all programs share.
	unprotected []string
}

// privateDirs resolves [Config.Private], or says why instances cannot be confined.
func (c Config) privateDirs() (dirs []string, why error) {
	if landlockABI() < landlockReferABI {
		return nil, errors.New("the kernel does not support Landlock (Linux 5.19 or later is required)")
	}
	for _, dir := range c.Private {
		dir, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return nil, err
		}
		if open := c.user().writableAbove(dir); open != "" {
			return nil, fmt.Errorf("the data directory is inside %s, which instances can write to; use a separate directory such as /var/lib/paceline", open)
		}
		dirs = append(dirs, dir)
	}
	return dirs, nil
}

// openSandbox sets up the sandbox, and logs what it leaves open and what it costs.
func (d *Driver) openSandbox() {
	private, why := d.cfg.privateDirs()
	if why != nil && d.cfg.RequireConfinement {
		// The flag comes first, because a node's condition keeps only the beginning of a long message.
		d.refusal = fsm.Errorf(fsm.Unavailable, "", "", "the node starts no processes without --allow-unconfined, because it cannot isolate them: %v", why)
		d.log.Warn(d.refusal.Error())
	} else if why != nil {
		d.log.Info("instances that run as the same user can read each other's files and environment", "reason", why)
	}
	if len(private) == 0 {
		if d.cfg.AlsoPrivate != "" {
			d.log.Warn("a directory is not hidden from instances", "directory", d.cfg.AlsoPrivate, "reason", why)
		}
		return
	}

	mountinfo, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		d.log.Warn("cannot list the mounts, so a bind mount may show the node's files to instances", "error", err)
	}
	d.resolveSandbox(private, parseMounts(string(mountinfo)), "/etc")

	for _, path := range d.base.unprotected {
		d.log.Warn("a path is open to instances, because it is below /etc or a world-writable directory; "+
			"move it into the data directory, or close it to the instances' user", "path", path)
	}
	for _, path := range d.base.obstacles() {
		d.log.Warn("to protect a path, instances cannot create files in the directories above it, and may be unable to open files that are replaced there, "+
			"such as /etc/resolv.conf; move it into the data directory, or close it to the instances' user", "path", path)
	}
}

// resolveSandbox finds what stays closed while the driver runs. AlsoPrivate is resolved only here:
// it may be on a network disk, which must not hold up launches.
func (d *Driver) resolveSandbox(private []string, mounts []mount, etc string) {
	s := sandbox{user: d.cfg.user(), mounts: mounts, etc: etc, private: private, readOnly: []string{"/sys/fs/cgroup"}}
	for _, entry := range d.cfg.Allow {
		path, _ := followLinks(entry)
		s.allowed = append(s.allowed, path)
	}
	for _, m := range mounts {
		if m.kind == "cgroup" || m.kind == "cgroup2" {
			s.readOnly = append(s.readOnly, m.point)
		}
	}

	for _, dir := range d.cfg.Private {
		s.hide(dir)
	}
	if d.secrets != memoryDir {
		s.hide(d.secrets)
	}
	for _, path := range s.locate(d.cfg.AlsoPrivate) {
		s.tryHide(path)
	}

	d.base = s
	d.base = d.sandbox() // later, an instance could conceal a link with chmod
}

// sandbox returns what is closed to a process that starts now. Links change, as when a certificate is renewed.
func (d *Driver) sandbox() sandbox {
	s := d.base
	if !d.Confines() {
		return s
	}
	s.hidden = slices.Clone(s.hidden)
	s.readOnly = slices.Clone(s.readOnly)
	s.unprotected = slices.Clone(s.unprotected)

	s.hide(d.cfg.Dir)
	s.hide(d.cfg.Unpacked)
	s.hide(d.cfg.Volumes)
	s.protect(s.tryHideOutsideEtc, d.cfg.Hidden, unix.R_OK, unix.W_OK, unix.X_OK)
	s.protect(s.tryReadOnly, d.cfg.ReadOnly, unix.W_OK)
	return s
}

// hide hides a path wherever it is.
func (s *sandbox) hide(path string) {
	found := s.locate(path)
	s.hidden = append(s.hidden, found...)
}

// protect applies a restriction to paths, except where file modes deny all of some kinds of access anyway.
func (s *sandbox) protect(restrict func(path string), paths []string, access ...uint32) {
	for _, named := range paths {
		for _, path := range s.locate(named) {
			if anyContains(s.private, path) || s.user.canGain(path, access...) {
				restrict(path)
			}
		}
	}
}

// locate returns every place at which a path's file appears, and keeps instances from replacing the links to it.
func (s *sandbox) locate(path string) []string {
	if path == "" {
		return nil
	}

	target, links := followLinks(path)
	for _, link := range links {
		if s.user.canGain(link) {
			s.tryReadOnly(link)
		}
	}
	return withAliases(target, s.mounts)
}

// tryHide hides a path, unless programs could then not create files in /tmp. Below an allowed directory it always does.
func (s *sandbox) tryHide(path string) {
	if s.splitsShared(path) && !anyContains(s.allowed, path) {
		s.unprotected = append(s.unprotected, path)
		return
	}
	s.hidden = append(s.hidden, path)
}

// tryHideOutsideEtc is [sandbox.tryHide], but leaves a path readable if programs could otherwise not read a replaced /etc/resolv.conf.
func (s *sandbox) tryHideOutsideEtc(path string) {
	splitsEtc := within(path, s.etc) && !containsAny(s.etc, s.hidden)
	if splitsEtc && !anyContains(s.allowed, path) {
		s.unprotected = append(s.unprotected, path)
		s.readOnly = append(s.readOnly, path)
		return
	}
	s.tryHide(path)
}

// tryReadOnly makes a path read-only, unless programs could then not create files in /tmp.
func (s *sandbox) tryReadOnly(path string) {
	if s.splitsShared(path) {
		s.unprotected = append(s.unprotected, path)
		return
	}
	s.readOnly = append(s.readOnly, path)
}

// splitsShared reports whether closing a path would restrict a world-writable directory that is still unrestricted.
func (s *sandbox) splitsShared(path string) bool {
	return !anyContains(s.hidden, path) && slices.ContainsFunc(parents(path), func(dir string) bool {
		info, err := os.Stat(dir)
		return err == nil && info.Mode().Perm()&0o002 != 0 && !containsAny(dir, s.hidden)
	})
}

// obstacles lists the protected paths that are likely to be in a program's way.
func (s *sandbox) obstacles() []string {
	return slices.DeleteFunc(slices.Concat(s.hidden, s.readOnly), func(path string) bool {
		isCovered := anyContains(s.hidden, filepath.Dir(path))
		splitsEtc := within(path, s.etc) && slices.Contains(s.hidden, path)
		return isCovered || (!splitsEtc && s.user.writableAbove(path) == "")
	})
}

// nested lists what stays hidden where a part of a private directory is opened.
func (s *sandbox) nested() []string {
	return slices.DeleteFunc(slices.Clone(s.hidden), func(path string) bool { return slices.Contains(s.private, path) })
}

// privatePrograms resolves the entries of [Config.Allow] that name programs inside a private directory.
// A link from outside does not count: an instance may have made it.
func (s *sandbox) privatePrograms(c Config) (paths []string) {
	for _, entry := range c.Allow {
		if !anyContains(slices.Concat(c.Private, s.private), filepath.Clean(entry)) {
			continue
		}

		path, _ := followLinks(entry)
		info, err := os.Stat(path)
		if err == nil && info.Mode().Perm()&0o111 != 0 && anyContains(s.private, filepath.Dir(path)) {
			paths = append(paths, path)
		}
	}
	return paths
}

// resolveAllowed is [allowList.resolve] for a program that the sandbox lets instances read.
func (d *Driver) resolveAllowed(command string) (string, error) {
	file, err := d.allow.resolve(command)
	if err != nil || !anyContains(d.base.private, file) {
		return file, err
	}

	s := d.sandbox()
	mayBeOwn := anyContains(s.nested(), file) // as in a volume; Landlock decides
	if !mayBeOwn && !anyContains(s.privatePrograms(d.cfg), file) {
		return "", fsm.Errorf(fsm.Forbidden, "command", command,
			"is in the node's data directory, which an allowed parent does not open; move it, or start the node with --allow %s", file)
	}
	return file, nil
}

// Exposes reports whether instances can read a file because they have the node's user and Landlock does not hide it.
func (d *Driver) Exposes(file string) bool {
	u, s := d.cfg.user(), d.sandbox()
	target, _ := followLinks(file)
	return u.own() && slices.ContainsFunc(withAliases(target, s.mounts), func(path string) bool {
		return !anyContains(s.hidden, path) && u.canGain(path, unix.R_OK)
	})
}

// canGain reports whether file modes let a user replace a path, change its mode, or have one of some kinds of access.
// In doubt they do.
func (u user) canGain(path string, access ...uint32) (can bool) {
	err := u.do(func() {
		can = slices.ContainsFunc(access, func(mode uint32) bool { return !isDenied(path, mode) })

		for _, p := range append(parents(path), path) {
			var st unix.Stat_t
			if unix.Lstat(p, &st) != nil {
				continue
			}
			canReplaceEntries := p != path && st.Mode&unix.S_ISVTX == 0 && !isDenied(p, unix.W_OK)
			can = can || canReplaceEntries || int(st.Uid) == u.uid
		}
	})
	return can || err != nil
}

func isDenied(path string, mode uint32) bool {
	return isAny(unix.Faccessat(unix.AT_FDCWD, path, mode, unix.AT_EACCESS), unix.EACCES, unix.EROFS)
}

// writableAbove returns a directory above a path in which a user may make files.
func (u user) writableAbove(path string) (found string) {
	err := u.do(func() {
		for _, dir := range parents(path) {
			if unix.Faccessat(unix.AT_FDCWD, dir, unix.W_OK, unix.AT_EACCESS) == nil {
				found = dir
				return
			}
		}
	})
	if err != nil {
		return path
	}
	return found
}

// do runs f with the rights of a user.
func (u user) do(f func()) error {
	if u.own() {
		f()
		return nil
	}
	return as(u.uid, u.gid, func() error {
		f()
		return nil
	})
}
