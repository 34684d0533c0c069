// Package build runs the build step of a program's folder on the developer's machine, for `dev`, `deploy`, `plan` and `apply`.
// No node runs it. ADR 138 has the reasons.
package build

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/sys/procgroup"
)

const (
	// ThisPlatform is the platform of the developer's machine.
	ThisPlatform = runtime.GOOS + "/" + runtime.GOARCH

	shell = "/bin/sh"

	// stopTimeout is between TERM and KILL.
	stopTimeout = time.Second
	// outputDelay is how long an exit waits for the output of processes that the build has left behind.
	outputDelay = 200 * time.Millisecond
)

var platformSyntax = regexp.MustCompile(`^[a-z0-9]+/[a-z0-9]+$`)

// Step is the build of one folder.
type Step struct {
	fleetfile.Build
	// Dir is the absolute path of the folder.
	Dir string
}

// Check refuses a step that cannot run. Its error begins with the field at fault.
func (s *Step) Check() *exit.UsageError {
	isInside := func(name string) bool { return filepath.IsLocal(name) && filepath.Clean(name) != "." }
	switch {
	case strings.TrimSpace(s.Command) == "":
		return exit.Usagef("build.command is required").WithHint("for example: build: {command: npm run build, output: [dist]}")
	case len(s.Output) == 0:
		return exit.Usagef("build.output is required").WithHint("list the files and folders that the build writes, so that dev does not watch them: output: [dist]")
	case slices.ContainsFunc(s.Output, func(name string) bool { return !isInside(name) || strings.ContainsAny(name, `*?\`) }):
		return exit.Usagef("build.output must list paths inside the artifact's folder, without wildcards").WithHint("for example: output: [bin, web/dist]")
	case s.Platform != "" && !platformSyntax.MatchString(s.Platform):
		return exit.Usagef("build.platform must be a system and a processor, not %q", s.Platform).WithHint("for example: platform: linux/arm64")
	}
	return nil
}

// Writes reports whether an absolute path is an output of the step, or is inside one. It is false for a nil step.
func (s *Step) Writes(path string) bool {
	return s != nil && slices.ContainsFunc(s.Output, func(name string) bool {
		below, err := filepath.Rel(filepath.Join(s.Dir, name), path)
		return err == nil && filepath.IsLocal(below)
	})
}

// Failure is the error of a build that has exited with another status than 0.
type Failure struct{ State *os.ProcessState }

// Error implements error.
func (f *Failure) Error() string { return fmt.Sprintf("the build has ended with %s", f.State) }

// Run builds the folder for a platform such as linux/amd64, and writes the command's output to out. None of the build's
// processes is left when it returns. The caller holds the folder's lock (see package dirlock) until it has used the result.
func (s *Step) Run(ctx context.Context, platform string, out io.Writer) error {
	cmd := exec.Command(shell, "-ec", withChecks(ctx, s.Command))
	cmd.Dir, cmd.Env = s.Dir, environment(platform)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = out, out, outputDelay

	group, err := procgroup.Start(cmd)
	if errors.Is(err, errors.ErrUnsupported) {
		return exit.Usagef("a build needs a Unix shell").WithHint("run paceline in WSL; or remove build from the template, and run its command yourself")
	}
	if err != nil {
		return fmt.Errorf("cannot start the build: %w", err)
	}

	select {
	case <-group.Exited():
	case <-ctx.Done():
		group.SignalAll(syscall.SIGTERM)
		kill := time.AfterFunc(stopTimeout, group.Kill)
		defer kill.Stop()
	}
	group.Wait()

	if ctx.Err() == nil && !cmd.ProcessState.Success() {
		return &Failure{State: cmd.ProcessState}
	}
	return ctx.Err()
}

// withChecks returns a script that also stops after a line such as "tsc && chmod +x main.js" has failed, which sh -e passes over.
// The lines keep their numbers.
func withChecks(ctx context.Context, script string) string {
	var checked, command string
	for line := range strings.Lines(script) {
		if command != "" && isComplete(ctx, command) {
			checked += command + "(exit $?); "
			command = ""
		}
		command += line
	}
	return checked + command
}

// isComplete reports whether lines end outside any quote, here-document and compound command. The shell only parses them.
func isComplete(ctx context.Context, lines string) bool {
	return exec.CommandContext(ctx, shell, "-nc", "{ :\n"+lines+"}").Run() == nil
}

// environment returns the developer's variables, with those that name the platform. Paceline's own are left out, because they
// may hold a token.
func environment(platform string) []string {
	own := slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "PACELINE_") })
	system, processor, _ := strings.Cut(platform, "/")
	return append(own, "PACELINE_PLATFORM="+platform, "GOOS="+system, "GOARCH="+processor) // the last value of a name counts
}
