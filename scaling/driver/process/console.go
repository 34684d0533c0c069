//go:build linux

package process

import (
	"bytes"
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

var _ driver.Consoles = (*Driver)(nil)

// consoles are the sessions of an instance.
type consoles struct {
	// mu is held while a command starts, so that none starts after the instance's sessions were killed.
	mu     sync.Mutex
	execs  []*session
	killed bool

	// own is the session of the instance's first process, if it was started with a console.
	own      *session
	attached bool
}

// ExecConsole implements [driver.Consoles]. The command is killed with all that it has started when its first process ends.
func (d *Driver) ExecConsole(ctx context.Context, id string, e driver.ConsoleExec) (driver.Session, error) {
	i, err := d.get(id)
	if err != nil {
		return nil, err
	}
	if len(e.Argv) == 0 {
		return nil, fsm.Errorf(fsm.Invalid, "instance", id, "no command to execute")
	}

	r := i.record()
	u, err := userOf(r)
	if err != nil {
		return nil, errExited(id)
	}
	env, err := d.consoleEnvironment(ctx, i, e)
	if err != nil {
		return nil, err
	}
	argv := r.expand(e.Argv)
	name, file, err := d.findCommand(r.Artifact, argv[0], env)
	if fsm.KindOf(err) == fsm.Forbidden && d.trustsConsole(u, e.InCopy, argv[0]) {
		argv = throughEnv(argv)
		name, file, err = envProgram, envProgram, nil
	}
	if err == nil {
		err = u.checkReadable(argv[0], file)
	}
	if err != nil {
		return nil, err
	}
	argv[0] = name

	s, env, err := newSession(e.Console, u, env)
	if err != nil {
		return nil, fsm.Errorf(fsm.Unavailable, "instance", id, "cannot open a console: %v", err)
	}
	if err := d.startExec(i, s, u, d.execPath(r.Artifact, file), argv, env); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

// expand replaces $PORT and $PACELINE_VOLUMES in the arguments of a command, as in those of the instance.
func (r *record) expand(argv []string) []string {
	args := withVolumesExpanded(driver.Spec{Args: slices.Clone(argv[1:]), Mounts: driver.Mounts{Dir: r.VolumesDir}}).Args
	driver.ExpandPort(args, r.Port)
	return append([]string{argv[0]}, args...)
}

func errExited(id string) error { return fsm.Errorf(fsm.Conflict, "instance", id, "has exited") }

// startExec starts the process of a session in an instance's cgroups and sandbox, and watches it.
func (d *Driver) startExec(i *instance, s *session, u user, file string, argv, env []string) error {
	i.consoles.mu.Lock()
	defer i.consoles.mu.Unlock()
	if i.consoles.killed {
		return errExited(i.id)
	}

	r := i.record()
	attr := &os.ProcAttr{Dir: cmp.Or(r.Artifact, homeOf(i.dir)), Env: env, Sys: &syscall.SysProcAttr{Setsid: true}}
	s.connect(attr)
	pid, err := d.spawnExec(i, u, file, argv, attr)
	if err != nil {
		return fsm.Errorf(fsm.Invalid, "command", argv[0], "cannot be started: %v", err)
	}

	d.begin(s, pid)
	i.consoles.execs = append(i.consoles.execs, s)
	go d.watchExec(i, s)
	return nil
}

func (d *Driver) spawnExec(i *instance, u user, file string, argv []string, attr *os.ProcAttr) (int, error) {
	r := i.record()
	leave, err := d.cgroups.joinAtClone(attr.Sys, r.Cgroup)
	if err != nil {
		return 0, err
	}
	defer leave()

	confined, err := d.confine(r.Artifact, i.ownPaths()...)
	if err != nil {
		return 0, err
	}
	defer confined.close()

	var p *os.Process
	err = u.start(attr.Sys, confined, func() (err error) {
		p, err = d.startProcess(file, argv, attr, r.Lineage)
		return err
	})
	if err != nil {
		return 0, err
	}
	pid := p.Pid
	_ = p.Release() // watchExec reaps it

	visitSession(pid, raiseOOMScore)
	d.lower(pid)
	if !attr.Sys.UseCgroupFD {
		joinAfter(r.Cgroup, pid)
	}
	if n := d.cfg.OpenFiles; n != 0 {
		_ = unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: n}, nil) // the launch has warned of this
	}
	return pid, nil
}

// watchExec waits for the first process of a session, or for the driver's end, and then kills the rest.
func (d *Driver) watchExec(i *instance, s *session) {
	if awaitExit(d.ctx, s.first.pid, s.first.start) != nil {
		s.note.Store(new("its node is shutting down"))
	}
	s.kill()
	s.finish(reap(s.first.pid, s.first.start))

	i.consoles.mu.Lock()
	defer i.consoles.mu.Unlock()
	i.consoles.execs = slices.DeleteFunc(i.consoles.execs, func(other *session) bool { return other == s })
}

// killExecs kills the commands inside an instance before its other processes get a signal. A shell would ignore
// the stop signal, a program might respond with status 0, and one of a pipeline would see the end of its input.
func (i *instance) killExecs() {
	i.consoles.mu.Lock()
	defer i.consoles.mu.Unlock()

	i.consoles.killed = true
	for _, s := range i.consoles.execs {
		s.note.Store(new("its instance has stopped"))
		s.kill()
	}
}

// consoleEnvironment returns the environment of an instance. An adopted one may have overwritten its own to show a title.
func (d *Driver) consoleEnvironment(ctx context.Context, i *instance, e driver.ConsoleExec) ([]string, error) {
	env, own := i.environ(), marks(i.dir, i.id)
	isDamaged := func(entry string) bool { return !strings.Contains(entry, "=") }
	isIntact := len(env) > len(own) && slices.Contains(env, own[0]) && slices.Contains(env, own[1]) && !slices.ContainsFunc(env, isDamaged)
	if isIntact || e.Spec == nil {
		return override(slices.DeleteFunc(slices.Clone(env), isDamaged), own), nil
	}

	spec, err := e.Spec(ctx)
	if err != nil {
		return nil, err
	}

	r, home := i.record(), homeOf(i.dir)
	spec.ArtifactDir, spec.Mounts.Dir = r.Artifact, r.VolumesDir
	env = environment(withVolumesExpanded(spec), hostPort(r.Host, r.Port), i.dir, home, filepath.Join(filepath.Dir(home), tempDir), d.cfg.API)
	if secrets, err := os.Readlink(filepath.Join(i.dir, secretsLink)); err == nil {
		env = append(env, secretsVariable+"="+secrets)
	}
	return spec.Expanded(env)
}

// trustsConsole reports whether a console may start a command that the allow-list lacks. It may only where a
// deployer could get the same rights by deploying a script.
func (d *Driver) trustsConsole(u user, inCopy bool, command string) bool {
	canDeployHere := d.cfg.TrustsDeployers && d.refusal == nil && !inCopy
	hasSameRights := u == d.cfg.user()             // an adopted instance may have more than a new one
	isAssignment := strings.Contains(command, "=") // envProgram would run the next argument instead
	return canDeployHere && hasSameRights && !isAssignment
}

// envProgram finds a trusted console's command with the instance's user and sandbox. A search by the node would reveal which hidden files exist.
const envProgram = "/usr/bin/env"

// throughEnv returns the arguments with which [envProgram] runs a command.
func throughEnv(argv []string) []string {
	command := argv[0]
	if command == "sh" {
		command = "/bin/sh" // a template's PATH may lack it
	}
	return append([]string{envProgram, "--", command}, argv[1:]...)
}

// findCommand is resolve, and also finds a bare name: in the artifact, on the instance's PATH, or on the allow-list.
// Whatever it finds outside the artifact must be allowed. name is the program's argv[0], by which it finds its other files.
func (d *Driver) findCommand(artifact, command string, env []string) (name, file string, err error) {
	file, err = d.resolve(artifact, command)
	if err == nil {
		return command, file, nil
	}
	if strings.Contains(command, "/") {
		if fsm.KindOf(err) == fsm.Forbidden {
			err = errCommandNotAllowed(command)
		}
		return "", "", err
	}

	for _, dir := range d.searchPath(env) {
		name = filepath.Join(dir, command)
		if file, err := d.allow.resolve(name); err == nil {
			return name, file, nil
		}
	}
	return "", "", errCommandNotAllowed(command)
}

// searchPath lists the directories of an environment's PATH, and then those of the allow-list.
func (d *Driver) searchPath(env []string) (dirs []string) {
	for _, entry := range env {
		if path, is := strings.CutPrefix(entry, "PATH="); is {
			dirs = filepath.SplitList(path)
		}
	}
	for _, entry := range d.allow {
		dirs = append(dirs, filepath.Dir(entry))
	}
	return dirs
}

func errCommandNotAllowed(command string) error {
	return fsm.Errorf(fsm.Forbidden, "command", command, "is neither in the instance's artifact nor among this node's allowed executables").
		WithHint("start the nodes with --allow and the absolute path of the program")
}

// openOwnConsole makes the session of an instance that is about to start, if its spec has a console.
func (d *Driver) openOwnConsole(i *instance, s driver.Spec, undo *undoList) (err error) {
	if s.Console == nil {
		return nil
	}

	i.consoles.own, i.env, err = newSession(*s.Console, d.cfg.user(), i.env)
	if err == nil {
		undo.add(i.consoles.own.close)
	}
	return err
}

// AttachConsole implements [driver.Consoles].
func (d *Driver) AttachConsole(id string) (driver.Session, error) {
	i, err := d.get(id)
	if err != nil {
		return nil, err
	}

	i.consoles.mu.Lock()
	defer i.consoles.mu.Unlock()
	if i.consoles.own == nil || i.consoles.attached {
		return nil, fsm.Errorf(fsm.Conflict, "instance", id, "has no console to attach to")
	}
	i.consoles.attached = true
	return i.consoles.own, nil
}

// isStaleConsole reports whether an environment is that of a console which an earlier driver has opened. dir is
// the working directory that it names, below the driver's.
func (d *Driver) isStaleConsole(env []byte, dir string) bool {
	return d.instances[filepath.Dir(dir)] != nil && bytes.Contains(env, []byte("\x00"+driver.ConsoleVariable+"="))
}
