//go:build unix

package process

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy/permit"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// Start implements [driver.Driver].
func (d *portable) Start(ctx context.Context, s driver.Spec) (driver.Status, error) {
	return d.start(ctx, s, d.launch)
}

// checkSupported refuses what this driver cannot run as the template asks.
func (d *portable) checkSupported(s driver.Spec) error {
	switch {
	case len(s.Mounts.Volumes) > 0:
		return fsm.Errorf(fsm.Invalid, "instance", s.ID, "has volumes, which the portable driver does not support; use a Linux node")
	case len(s.Files) > 0:
		return fsm.Errorf(fsm.Invalid, "instance", s.ID, "has secret files, which the portable driver cannot keep off the disk; pass the secrets as variables")
	}

	// These are the loader variables of macOS. [fsm.Loaders] cannot list them, because Apply depends on it.
	for name := range s.Environment {
		if strings.HasPrefix(name, "DYLD_") && !permit.AllowsVariable(d.cfg.AllowEnv, name) {
			return loaderNotAllowed(name)
		}
	}
	return d.checkLoaders(s)
}

// launch starts the process of a new instance, or leaves nothing behind.
func (d *portable) launch(i *instance, s driver.Spec) error {
	if err := d.checkSupported(s); err != nil {
		return err
	}
	file, argv, err := d.command(s)
	if err != nil {
		return err
	}
	host := s.Host(d.cfg.Host)
	port, err := d.ports.TakeAt(host, s.Port)
	if err != nil {
		return err
	}

	driver.ExpandPort(argv[1:], port)
	i.rec = record{
		ID: s.ID, Group: s.Group, Term: s.Term, Step: started, Argv: argv, Resources: s.Resources, Artifact: s.ArtifactDir,
		Host: host, Port: port, StartedAt: now(), Boot: portableBoot, Limits: "none: the portable driver sets no limits",
	}

	g, err := d.spawn(i, s, file)
	if err != nil {
		d.ports.Release(port)
		_ = os.RemoveAll(i.dir)
		return err
	}

	i.rec.PID = g.first.Process.Pid
	d.groups.Store(i.id, g)
	d.wg.Go(func() { d.watch(i, g) })
	return nil
}

// command resolves what to execute, and its argv.
func (d *portable) command(s driver.Spec) (file string, argv []string, err error) {
	if s.Command != fsm.SampleCommand {
		file, err = resolveCommand(s.ArtifactDir, s.Command, d.allow.resolve)
		return file, append([]string{s.Command}, s.Args...), err
	}

	file, err = os.Executable()
	if err != nil {
		return "", nil, unusable(s.Command, err)
	}
	return file, slices.Concat([]string{file}, d.cfg.SelfArgs, s.Args), nil
}

// spawn writes the instance's directory, and then starts its process.
func (d *portable) spawn(i *instance, s driver.Spec, file string) (*guardedGroup, error) {
	home, temp := filepath.Join(i.dir, workDir), filepath.Join(i.dir, tempDir)
	if err := errors.Join(os.MkdirAll(home, 0o700), os.Mkdir(temp, 0o700), i.rec.save(i.dir, true)); err != nil {
		return nil, cannotLaunch(i.id, err)
	}

	out, err := i.createPlainLog()
	if err != nil {
		return nil, cannotLaunch(i.id, err)
	}
	defer out.Close() //nolint:errcheck // the process writes it

	i.env, err = s.Expanded(environment(s, hostPort(i.rec.Host, i.rec.Port), i.dir, home, temp, d.cfg.API))
	if err != nil {
		return nil, err
	}
	return startGuarded(&exec.Cmd{Path: file, Args: i.rec.Argv, Env: i.env, Dir: cmp.Or(s.ArtifactDir, home), Stdout: out, Stderr: out})
}

// Exec implements [driver.Driver]. The command must be in the artifact or on the allow-list.
func (d *portable) Exec(ctx context.Context, id string, argv []string) error {
	i, _, err := d.running(id)
	if err != nil {
		return err
	}
	if len(argv) == 0 {
		return fsm.Errorf(fsm.Invalid, "instance", id, "no command to execute")
	}

	artifact := i.record().Artifact
	file, err := resolveCommand(artifact, argv[0], d.allow.resolve)
	if err != nil {
		return err
	}

	out := &capped{limit: maxExecOutput}
	g, err := startGuarded(&exec.Cmd{Path: file, Args: argv, Env: i.env, Dir: cmp.Or(artifact, homeOf(i.dir)), Stdout: out, Stderr: out, WaitDelay: time.Second})
	if err != nil {
		return notChecked(err)
	}

	stop := context.AfterFunc(ctx, g.Kill)
	defer stop()

	if !g.wait().Clean() {
		return execError(ctx, argv[0], errors.New(g.first.ProcessState.String()), out)
	}
	return nil
}
