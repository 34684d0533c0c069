package source

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/build"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/sys/dirlock"
	"github.com/pacelinehq/paceline/internal/sys/procgroup"
)

const (
	tokenVariable = "PACELINE_TOKEN"

	// stopTimeout is between TERM and KILL.
	stopTimeout = time.Second
	// outputDelay is how long an exit waits for the output of processes that the child has left behind.
	outputDelay = 200 * time.Millisecond
	// listenPoll is the time between attempts to reach a new child.
	listenPoll = 5 * time.Millisecond
	// slowStart is after how long the terminal says what a start waits for, and listenTimeout after how long requests fail.
	slowStart     = 5 * time.Second
	listenTimeout = 30 * time.Second
)

// launch builds and runs one version of the program, for one instance.
type launch struct {
	*Program
	project *project
	files   snapshot
	// serve passes a state of this version to the relay.
	serve func(addresses []string, failure error)

	began time.Time
	// offset is where this version's output begins.
	offset int64
}

// runForInstance waits for the group's instance, and runs the version while that lasts. It returns the failure, if there is one.
func (l *launch) runForInstance(ctx context.Context) state {
	i, started := l.driver.current(l.group)
	for slow := time.After(slowStart); i == nil; i, started = l.driver.current(l.group) {
		select {
		case <-started:
		case <-slow:
			l.terminal.say("waiting for an instance; paceline group status %s shows why, and a save applies the settings again", l.group)
		case <-ctx.Done():
			return state{}
		}
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-i.ended:
			l.terminal.say("the cluster has stopped the instance of %s", l.group)
			cancel()
		case <-ctx.Done():
		}
	}()

	err := l.run(ctx, i)
	if ctx.Err() != nil {
		return state{}
	}
	return state{failure: err}
}

// run returns once the version has failed or ctx has ended, and none of its processes is left.
func (l *launch) run(ctx context.Context, i *instance) error {
	if l.options.Attach != 0 {
		l.serve(loopbackAddresses(l.options.Attach), nil)
		l.announce(fmt.Sprintf("goes to your program on port %d", l.options.Attach))
		<-ctx.Done()
		return nil
	}

	unlock, err := l.lockFolder(ctx)
	if err != nil {
		return err
	}
	defer unlock()

	executable, err := l.build(ctx)
	if err != nil {
		return err
	}

	port, err := l.ports.Take(0)
	if err != nil {
		return err
	}
	defer l.ports.Release(port)

	variables, err := l.project.provideSecrets(filepath.Join(l.cluster.Scratch, secretsDir))
	if err != nil {
		return err
	}
	maps.Copy(variables, l.variablesOf(i))

	env, err := l.project.environment(os.Environ(), variables, port)
	if err != nil {
		return err
	}
	return l.execute(ctx, "the program", l.project.arguments(executable, port), env, func(ctx context.Context) {
		unlock()
		l.awaitPort(ctx, port)
	})
}

// lockFolder keeps a deploy from building in the program's folder, for another platform, between this build and this start.
func (l *launch) lockFolder(ctx context.Context) (unlock func(), err error) {
	if l.project.build == nil {
		return func() {}, nil
	}
	return dirlock.Lock(ctx, l.project.dir, func() { l.terminal.say("waiting for another build of %s", l.project.dir) })
}

// build returns the executable, which it first builds if the project has a build or is a Go module.
func (l *launch) build(ctx context.Context) (string, error) {
	if _, err := l.project.watchList(); err != nil {
		return "", err
	}

	if step := l.project.build; step != nil {
		l.terminal.say("building: %s", strings.TrimSpace(step.Command))
		if err := l.runBuild(ctx, step); err != nil {
			return "", err
		}
	}

	if !l.project.isGo() {
		executable, err := l.project.executable(l.files)
		if info := l.files[executable]; info != nil && !isExecutable(info) && interpreterOf(executable) != nil {
			l.terminal.say("warning: %s is not executable, so a deploy would fail; use chmod +x", executable)
		}
		return executable, err
	}

	if _, err := exec.LookPath("go"); err != nil {
		return "", exit.Usagef("%s is a Go module, but go is not on the PATH", l.project.dir).WithHint("install Go, and start paceline dev again")
	}

	l.terminal.say("building with go build")
	executable := filepath.Join(l.cluster.Scratch, l.group)
	_ = os.Remove(executable) // go build refuses to replace what a killed build has left
	step := &build.Step{Dir: l.project.dir}
	step.Command = "go build -o " + output.ShellWord(executable) + " ."
	return executable, l.runBuild(ctx, step)
}

// runBuild builds for this machine. The error of a failed build has its last output.
func (l *launch) runBuild(ctx context.Context, step *build.Step) error {
	l.spoilt.isBuilding.Store(true)
	err := step.Run(ctx, build.ThisPlatform, l.terminal)
	if failure, hasFailed := errors.AsType[*build.Failure](err); hasFailed {
		return &exitError{what: "the build", state: failure.State, output: l.terminal.since(l.offset)}
	}
	return err
}

// variablesOf returns what a node tells an instance about itself.
func (l *launch) variablesOf(i *instance) map[string]string {
	c := &l.cluster
	variables := map[string]string{
		"PACELINE_INSTANCE": i.id, "PACELINE_GROUP": l.group, "PACELINE_NODE": c.Node, "PACELINE_ZONE": c.Zone,
		"PACELINE_API": "http://" + c.API, "PACELINE_DIR": filepath.Join(c.Scratch, workDir), tokenVariable: i.token,
		"PACELINE_ADDRESS": l.address,
	}
	links, _ := l.driver.programs.linkVariables(l.project)
	maps.Copy(variables, links)
	if l.project.group.Service.IsDurable() {
		variables[durablekeys.StateVariable] = "http://" + c.Keys + durablekeys.StatePrefix
		variables[durablekeys.ServiceVariable] = "http://" + c.Keys + durablekeys.ServicePrefix
	}
	if l.project.template.Turns {
		variables[durablekeys.TurnSecretVariable] = l.turnSecret
	}
	return variables
}

// exitError is the end of a process that was not stopped, with its last output.
type exitError struct {
	what   string
	state  *os.ProcessState
	output string
}

// Error implements error.
func (e *exitError) Error() string { return fmt.Sprintf("%s has ended with %s", e.what, e.state) }

// execute runs a command in the project's directory until it exits or ctx ends, and never returns nil. A nil env is that of dev.
// beside, unless it is nil, runs as long as the command does.
func (l *launch) execute(ctx context.Context, what string, argv, env []string, beside func(context.Context)) error {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Dir, cmd.Env = l.project.dir, env
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = l.terminal, l.terminal, outputDelay

	group, err := procgroup.Start(cmd)
	if err != nil {
		return errStart(argv[0], err)
	}

	alive, end := context.WithCancel(ctx)
	var helper async.Group
	if beside != nil {
		helper.Go(func() { beside(alive) })
	}
	defer helper.Wait()
	defer end()

	select {
	case <-group.Exited():
		group.Wait()
		return &exitError{what: what, state: cmd.ProcessState, output: l.terminal.since(l.offset)}
	case <-ctx.Done():
	}

	group.SignalAll(syscall.SIGTERM)
	kill := time.AfterFunc(stopTimeout, group.Kill)
	defer kill.Stop()
	group.Wait()
	return ctx.Err()
}

func errStart(file string, err error) error {
	failure := exit.Usagef("cannot start %s: %s", file, reasonOf(err))
	switch {
	case errors.Is(err, fs.ErrPermission):
		return failure.WithHint("make it executable with chmod +x")
	case errors.Is(err, syscall.ENOEXEC):
		return failure.WithHint("begin a script with a line such as #!/usr/bin/env python3")
	}
	return failure
}

// reasonOf returns an error of the system without the operation and the path.
func reasonOf(err error) error {
	if pathErr, is := errors.AsType[*fs.PathError](err); is {
		return pathErr.Err
	}
	return err
}

// awaitPort releases the requests once the child listens. If that takes too long, they fail until it does.
func (l *launch) awaitPort(ctx context.Context, port int) {
	l.spoilt.isStarting.Store(true)
	l.spoilt.isBuilding.Store(false)
	if _, isRouted := l.project.route(); !isRouted {
		l.terminal.say("%s has started; its group has no service, so it gets no requests", l.group)
		if async.Sleep(ctx, afterStart) { // no port shows when its start has ended
			l.spoilt.isStarting.Store(false)
		}
		return
	}

	addresses := []string{net.JoinHostPort(l.address, strconv.Itoa(port)), net.JoinHostPort(loopback, strconv.Itoa(port))}
	if !awaitListener(ctx, addresses, slowStart) && ctx.Err() == nil {
		l.spoilt.isStarting.Store(false) // a change is now more likely the developer's fix
		l.terminal.say("waiting for the program to listen on $PORT, which is %d", port)
		if !awaitListener(ctx, addresses, listenTimeout-slowStart) && ctx.Err() == nil {
			l.serve(nil, exit.Usagef("the program does not listen on %s after %s", addresses[0], listenTimeout).WithHint("make it listen on $PACELINE_ADDRESS and $PORT"))
			awaitListener(ctx, addresses, patience.Std())
		}
	}

	if ctx.Err() == nil {
		l.serve(addresses, nil)
		l.announce("is ready after " + time.Since(l.began).Round(time.Millisecond).String())
		l.retries.makeDue(ctx, l.cluster.Client, l.group)
	}
}

// awaitListener reports whether an address accepts a connection within a time.
func awaitListener(ctx context.Context, addresses []string, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	backoff := async.Backoff{First: listenPoll, Max: 4 * listenPoll}
	for pause := backoff.First; async.Sleep(ctx, pause); pause = backoff.Next(pause) {
		if isListening(ctx, addresses) {
			return true
		}
	}
	return false
}

// announce prints that requests reach this version.
func (l *launch) announce(state string) {
	path, _ := l.project.route()
	_, port, _ := net.SplitHostPort(l.cluster.Traffic) // that of a listener
	l.terminal.say("%s at http://%s:%s%s %s", l.group, l.announcedHost(), port, path, state)
}

// loopbackAddresses returns both addresses that a program may take for localhost.
func loopbackAddresses(port int) []string {
	return []string{net.JoinHostPort(loopback, strconv.Itoa(port)), net.JoinHostPort("::1", strconv.Itoa(port))}
}

// describeFailure returns an error with its hint.
func describeFailure(err error) string {
	hint := ""
	if usage, is := errors.AsType[*exit.UsageError](err); is {
		hint = usage.Hint
	} else if refusal, is := errors.AsType[*fsm.Error](err); is {
		hint = refusal.Hint
	} else if problem, is := errors.AsType[*client.Problem](err); is {
		hint = problem.Hint
	}

	if hint == "" {
		return err.Error()
	}
	return err.Error() + "\nhint: " + hint
}
