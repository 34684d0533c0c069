//go:build linux

package process

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

const (
	// maxLinks bounds a chain of links, which may be a loop.
	maxLinks = 8
	// programHead is how much of a program is searched for the name of its interpreter.
	programHead = 4096
)

var (
	// scriptInterpreter keeps a carriage return in the path, as the kernel does.
	scriptInterpreter = regexp.MustCompile(`^#![ \t]*([^ \t\n]+)`)
	dynamicLoader     = regexp.MustCompile(`(/[\w./+-]*/ld[\w.-]*\.so[.\d]*)\x00`)
)

// linkedInterpreter returns the absolute path that a command of an artifact is a link to, as the
// python of a virtualenv is. It returns "" for other commands, and reads nothing outside the artifact.
func linkedInterpreter(artifact, command string) string {
	root, err := os.OpenRoot(artifact)
	if err != nil {
		return ""
	}
	defer root.Close() //nolint:errcheck // only read

	name := filepath.Clean(command)
	for range maxLinks {
		target, err := root.Readlink(name)
		if err != nil {
			return ""
		}

		if filepath.IsAbs(target) {
			return sameProgram(command, target)
		}

		name = filepath.Join(filepath.Dir(name), target)
	}

	return ""
}

// sameProgram returns target if its name is the command's apart from a version, and otherwise "".
// The command becomes argv[0], by which a multi-call binary chooses what to do.
func sameProgram(command, target string) string {
	stem := func(path string) string {
		name := filepath.Base(path)
		if version := strings.IndexAny(name, "0123456789"); version > 0 {
			return name[:version]
		}

		return name
	}

	if stem(command) != stem(target) {
		return ""
	}

	return target
}

// launchError explains why the file of a command could not be executed. The kernel reports a missing
// interpreter as if the file itself were missing.
func launchError(command, file string, err error) error {
	if !errors.Is(err, fs.ErrNotExist) {
		return unusable(command, err)
	}

	f, openErr := os.Open(file)
	if openErr != nil {
		return unusable(command, err)
	}
	defer f.Close() //nolint:errcheck // only read

	head, _ := io.ReadAll(io.LimitReader(f, programHead)) // without it, the message is less exact

	// The author of a template knows the contents of its artifact. A preinstalled program may work on other nodes.
	kind := fsm.NotFound
	if fsm.InArtifact(command) {
		kind = fsm.Invalid
	}

	if script := scriptInterpreter.FindSubmatch(head); script != nil {
		path := string(script[1])
		return fsm.Errorf(kind, "command", command, "needs the interpreter %.200q, which this node lacks; %s", path, interpreterRemedy(command, path))
	}

	if loader := dynamicLoader.FindSubmatch(head); loader != nil {
		return fsm.Errorf(kind, "command", command, "needs the interpreter %.200q, which this node lacks; install that C library, or link the program statically", loader[1])
	}

	return fsm.Errorf(kind, "command", command, "needs an interpreter or C library that this node lacks; install it, or link the program statically")
}

// interpreterRemedy says what to do about a script whose interpreter is missing.
func interpreterRemedy(command, interpreter string) string {
	bin, name := filepath.Dir(filepath.Clean(command)), filepath.Base(interpreter)

	switch {
	case strings.HasSuffix(interpreter, "\r"):
		return "convert the script to Unix line endings"
	case strings.HasPrefix(name, "python") && strings.HasSuffix(filepath.Dir(interpreter), "/"+bin):
		return "the scripts of a virtualenv name the directory in which it was built, so use --command " + filepath.Join(bin, name) + " --arg " + command
	}

	return "install it, or change the script's #! line"
}
