//go:build linux

package process

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// launch starts the process of a new instance, or leaves nothing behind.
func (d *Driver) launch(i *instance, s driver.Spec) (err error) {
	if d.refusal != nil {
		return d.refusal
	}
	if err := d.checkLoaders(s); err != nil {
		return err
	}
	if err := d.openVolumes(s.Mounts); err != nil {
		return err
	}
	s = withVolumesExpanded(s)
	host := s.Host(d.cfg.Host)
	port, err := d.ports.TakeAt(host, s.Port)
	if err != nil {
		return err
	}
	var undo undoList
	undo.add(func() { d.ports.Release(port) })
	defer func() {
		if err != nil {
			undo.run()
		}
	}()
	undo.add(func() { removeTemp(i); removeHome(i); removeSecrets(i); _ = os.RemoveAll(i.dir) })
	home, err := d.makeDirs(i)
	if err != nil {
		return cannotLaunch(i.id, err)
	}
	if s.ArtifactDir, err = d.reachable(s.ArtifactDir, home); err != nil {
		return cannotLaunch(i.id, err)
	}
	file, argv, err := d.command(s)
	if err != nil {
		return err
	}
	driver.ExpandPort(argv[1:], port)
	secrets, err := d.writeSecrets(i, s)
	if err != nil {
		return cannotLaunch(i.id, err)
	}
	temp, err := d.makeTemp(i, home)
	if err != nil {
		return cannotLaunch(i.id, err)
	}
	group, limits := d.cgroups.create(s.ID, s.Resources)
	group = d.limitTasks(s.ID, group)
	undo.add(func() { removeCgroups(group) })
	i.env = environment(s, hostPort(host, port), i.dir, home, temp, d.cfg.API)
	if secrets != "" {
		i.env = append(i.env, secretsVariable+"="+secrets)
	}
	if i.env, err = s.Expanded(i.env); err != nil {
		return err
	}
	if err := d.openOwnConsole(i, s, &undo); err != nil {
		return cannotLaunch(i.id, err)
	}
	i.rec = record{
		ID: s.ID, Group: s.Group, Term: s.Term, Step: intent, Argv: argv, Resources: s.Resources, Artifact: s.ArtifactDir,
		Host: host, Port: port, StartedAt: now(), Boot: bootID(), Cgroup: group, Limits: limits, Volumes: s.Mounts.Volumes, VolumesDir: s.Mounts.Dir,
		Lineage: newLineage(),
	}
	i.lineage.Store(i.rec.Lineage)
	// From here on a restarted node looks for this process before it may
	// believe that there is none.
	if err := i.rec.save(i.dir, true); err != nil {
		return cannotLaunch(i.id, err)
	}
	undo.add(func() { d.logs.Finish(i.id) })
	i.rec.PID, err = d.spawn(i, d.execPath(s.ArtifactDir, file), argv, cmp.Or(s.ArtifactDir, home), group)
	if err != nil {
		return d.launchError(i, s.Command, file, err)
	}
	if own := i.consoles.own; own != nil {
		d.begin(own, i.rec.PID)
	}
	d.started(i)
	return nil
}

// started notes the process and begins to watch it.
func (d *Driver) started(i *instance) {
	r := &i.rec
	r.Step = started
	if st, err := readStat(r.PID); err == nil {
		r.Start = st.start
	}
	if err := r.save(i.dir, false); err != nil {
		// The intent stands; a restarted node finds the process by its
		// environment.
		d.log.Warn("cannot write instance record", "instance", i.id, "error", err)
	}
	d.follow(i)

	session := r.PID
	d.wg.Go(func() { d.raiseOOMScoresAgain(session) })
}

// follow watches a process from now on.
func (d *Driver) follow(i *instance) {
	i.lineage.Store(i.rec.Lineage) // an adopted instance has had no launch
	d.wg.Go(func() { d.watch(i) })
	if pid := i.rec.PID; !sharesCPU(i.rec.Cgroup) {
		d.wg.Go(func() { d.rate(pid) })
	}
}

// command resolves what to execute, and its argv.
func (d *Driver) command(s driver.Spec) (file string, argv []string, err error) {
	if s.Command == fsm.SampleCommand {
		self, err := os.Executable()
		if err != nil {
			return "", nil, unusable(s.Command, err)
		}
		argv = append([]string{self}, d.cfg.SelfArgs...)
		return ownBinary, append(argv, s.Args...), d.cfg.user().checkReadable(s.Command, ownBinary)
	}

	argv = append([]string{s.Command}, s.Args...)
	file, err = d.resolve(s.ArtifactDir, s.Command)
	if fsm.KindOf(err) == fsm.Forbidden && s.Console != nil && d.trustsConsole(d.cfg.user(), s.CopyOf != "", s.Command) {
		return envProgram, throughEnv(argv), nil
	}
	if err != nil {
		return "", nil, err
	}
	return file, argv, d.cfg.user().checkReadable(s.Command, file)
}

// ownBinary leads every process to the executable that it runs, and one that
// was just forked to the node's: also a user who could not open it by its path.
const ownBinary = "/proc/self/exe"

// makeDirs makes the directory of an instance and its working directory, which
// belongs to the user that the instance will run as.
func (d *Driver) makeDirs(i *instance) (home string, err error) {
	if err := os.Mkdir(i.dir, d.cfg.dirMode()); err != nil {
		return "", err
	}
	home = filepath.Join(i.dir, workDir)
	if d.homes != d.cfg.Dir {
		// In a directory of the node's, or the instance could replace it.
		outer, err := os.MkdirTemp(d.homes, homePrefix(i.id))
		if err != nil {
			return "", err
		}
		link := home
		home = filepath.Join(outer, workDir)
		if err := errors.Join(os.Symlink(home, link), os.Chmod(outer, 0o711)); err != nil {
			return "", err
		}
	}
	err = errors.Join(os.Chmod(i.dir, d.cfg.dirMode()), os.Mkdir(home, 0o700))
	if u := d.cfg.user(); err == nil && !u.own() {
		err = os.Chown(home, u.uid, u.gid)
	}
	return home, err
}

// homePrefix begins the name of the directory around a working directory that is
// not in the instance's own.
func homePrefix(id string) string { return "paceline-" + id + "-" }

// removeHome removes the working directory of an ended instance if it is
// elsewhere, where nobody would find it later.
func removeHome(i *instance) {
	if outer := filepath.Dir(homeOf(i.dir)); strings.HasPrefix(filepath.Base(outer), homePrefix(i.id)) {
		_ = os.RemoveAll(outer)
	}
}

// spawn executes the process, in a session of its own and with the log as its output.
func (d *Driver) spawn(i *instance, file string, argv []string, dir string, group []string) (int, error) {
	null, err := os.Open(os.DevNull)
	if err != nil {
		return 0, err
	}
	defer null.Close() //nolint:errcheck // only read
	out, err := d.openOutput(i)
	if err != nil {
		return 0, err
	}
	defer out.Close() //nolint:errcheck // the process writes it
	attr := &syscall.SysProcAttr{Setsid: true}
	if port := i.rec.Port; port > 0 && port < 1024 {
		attr.AmbientCaps = []uintptr{unix.CAP_NET_BIND_SERVICE}
	}
	leave, err := d.cgroups.joinAtClone(attr, group)
	if err != nil {
		return 0, err
	}
	defer leave()
	confined, err := d.confine(i.rec.Artifact, i.ownPaths()...)
	if err != nil {
		return 0, err
	}
	defer confined.close()
	procAttr := &os.ProcAttr{Dir: dir, Env: i.env, Files: []*os.File{null, out, out}, Sys: attr}
	if own := i.consoles.own; own != nil {
		own.connect(procAttr)
	}
	var p *os.Process
	err = d.cfg.user().start(attr, confined, func() (err error) {
		p, err = d.startProcess(file, argv, procAttr, i.rec.Lineage)
		return err
	})
	if err != nil {
		return 0, err
	}
	pid := p.Pid
	visitSession(pid, raiseOOMScore)
	d.lower(pid)
	// The driver waits for processes by itself, in one way for children and
	// for adopted ones.
	_ = p.Release()
	if !attr.UseCgroupFD {
		joinAfter(group, pid)
	}
	if n := d.cfg.OpenFiles; n != 0 {
		if err := unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: n, Max: n}, nil); err != nil {
			d.log.Warn("cannot set the open file limit", "instance", i.id, "error", err)
		}
	}
	return pid, nil
}

// startProcess is [os.StartProcess], repeated where that can help; after an error the program
// has not run. It clears UseCgroupFD if the process has to be moved into its cgroup afterwards.
func (d *Driver) startProcess(file string, argv []string, attr *os.ProcAttr, lineage uint64) (*os.Process, error) {
	backoff := async.Backoff{First: time.Millisecond, Max: time.Second}
	for pause := backoff.First; ; pause = backoff.Next(pause) {
		var p *os.Process
		err := forkWithLineage(lineage, func() (err error) {
			p, err = os.StartProcess(file, argv, attr) //archtest:ok forkWithLineage excludes other starts
			return err
		})
		if attr.Sys.UseCgroupFD && refusesClone3(err) {
			attr.Sys.UseCgroupFD = false
			continue
		}

		// A program that was just unpacked is busy until each child that was forked meanwhile runs its own.
		if !errors.Is(err, unix.ETXTBSY) || pause == backoff.Max || !async.Sleep(d.ctx, pause) {
			return p, err
		}
	}
}

// undoList is what to take back, last first, when a launch fails.
type undoList []func()

func (u *undoList) add(f func()) { *u = append(*u, f) }

func (u undoList) run() {
	for _, step := range slices.Backward(u) {
		step()
	}
}
