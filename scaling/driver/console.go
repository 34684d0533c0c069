package driver

import (
	"context"
	"io"
)

// ConsoleVariable is in the environment of each command of a console, with a value of its own.
const ConsoleVariable = "PACELINE_CONSOLE"

// Consoles is implemented by drivers that can connect a user to a command.
type Consoles interface {
	// ExecConsole starts a command inside a running instance, with its user, limits, sandbox and environment.
	// The command ends with the instance and with the node. ctx bounds only the start.
	ExecConsole(ctx context.Context, id string, e ConsoleExec) (Session, error)

	// AttachConsole returns, once, the session of an instance that was started with [Spec.Console].
	AttachConsole(id string) (Session, error)
}

// Console says how a command is connected to its user.
type Console struct {
	// Terminal gives the command a pseudo-terminal of a size and a type, instead of three pipes.
	Terminal      bool
	Rows, Columns uint16
	Term          string
	// Overrides is nil if the command has the user and the variables of its instance. A driver that cannot apply it must refuse it.
	Overrides *Overrides
}

// Overrides are the settings of a command that differ from those of its instance.
type Overrides struct {
	// User is specified as in a template. It applies only to [Consoles.ExecConsole].
	User        string
	Environment map[string]string
}

// Variables returns the environment entries of a console that has an id.
func (c Console) Variables(id string) []string {
	list := []string{ConsoleVariable + "=" + id}
	if c.Terminal {
		list = append(list, "TERM="+c.Term)
	}
	return list
}

// ConsoleExec is a command to start inside an instance.
type ConsoleExec struct {
	Console
	// Argv is the executable and its arguments.
	Argv []string
	// InCopy says that the instance belongs to a copy from a backup, to which nobody can deploy.
	InCopy bool
	// Spec describes the instance again, for a driver that cannot read its environment any more. It may be nil.
	Spec func(context.Context) (Spec, error)
}

// Session is a command with its input and output. Its methods may be called concurrently.
type Session interface {
	// Write passes input. Close interrupts it.
	io.Writer
	// CloseInput ends the input; a terminal gets its end-of-file character.
	CloseInput() error
	// Resize changes the size of the terminal, if there is one.
	Resize(rows, columns uint16) error
	// Wait copies the output until the command has ended and all of it is written. It is called at most once.
	Wait(stdout, stderr io.Writer) (Exit, error)
	// Close kills the command if it still runs, and frees the session. The command never sees that as the end of its input.
	Close()
}

// EndOfFile is the character that ends the input of a terminal: Ctrl-D.
const EndOfFile = "\x04"
