// Package ssh runs the user's own ssh, so that their configuration, agent, jump hosts and checks of host keys apply.
// All commands and tunnels of a [Conn] share one connection, which a background process of ssh holds.
package ssh

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

const (
	// ownIdleTime is how long the connection of [Open] outlasts its last use, if nobody closes it.
	ownIdleTime = 10 * time.Minute
	// sharedIdleTime is how long the connection of [Shared] waits for another command.
	sharedIdleTime = time.Minute
	// exitTime is how long an ssh that has ended, or was told to, may keep its output open.
	exitTime = 2 * time.Second
	// ownFailure is the exit status with which ssh reports a failure of its own.
	ownFailure = 255
)

// options bound the wait for a dead machine, and turn off what a user's configuration may add for interactive sessions.
// A forwarded agent would lend the user's keys to whoever is root on the machine.
var options = []string{
	"-T", "-a", "-x",
	"-o", "ConnectTimeout=10", "-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=3",
	"-o", "ClearAllForwardings=yes", "-o", "PermitLocalCommand=no", "-o", "RemoteCommand=none", "-o", "LogLevel=ERROR",
}

// Conn is the connection to one machine. If it breaks, its next use makes a new one. It is safe for concurrent use.
type Conn struct {
	target Target
	socket string // of the background process; "" if each use connects by itself
	idle   time.Duration
	asks   bool
}

// Open connects to a machine, and lets ssh ask on the terminal. So call it for one machine after the other.
func Open(ctx context.Context, t Target) (*Conn, error) {
	c := newConn(t, rand.Text(), ownIdleTime)
	var stdout, stderr tail
	err := c.Asking().Run(ctx, "true", nil, &stdout, &stderr)
	if err == nil {
		return c, nil
	}
	c.Close()

	// An account that runs no command usually prints why, such as a cloud's advice to log in as another user.
	if _, hasExited := errors.AsType[*ExitError](err); hasExited {
		return nil, explain(t, stderr.String()+stdout.String(), err)
	}
	return nil, err
}

// Shared returns a connection that begins at its first use, and that the user's next commands with the same scope reuse.
// It needs no [Conn.Close].
func Shared(t Target, scope string) *Conn { return newConn(t, scope, sharedIdleTime) }

func newConn(t Target, scope string, idle time.Duration) *Conn {
	c := &Conn{target: t, idle: idle}
	if dir := socketDir(); dir != "" {
		sum := sha256.Sum256([]byte(t.String() + " " + scope))
		c.socket = filepath.Join(dir, fmt.Sprintf("%x", sum[:12]))
	}
	return c
}

// Asking returns a view of the connection in which ssh may ask on the terminal for a passphrase, or about a new host key.
func (c *Conn) Asking() *Conn {
	asking := *c
	asking.asks = true
	return &asking
}

// Run gives a command to the login shell of the machine, without a remote terminal. It returns an [*Error] if ssh has failed, and an
// [*ExitError] if the command has. Each stream may be nil.
func (c *Conn) Run(ctx context.Context, command string, stdin io.Reader, stdout, stderr io.Writer) error {
	var said tail
	cmd := c.command(ctx)
	cmd.Args = append(cmd.Args, command)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, stdout, &said
	if stderr != nil {
		cmd.Stderr = io.MultiWriter(&said, stderr)
	}

	err := cmd.Run()
	exited, hasExited := errors.AsType[*exec.ExitError](err)
	switch {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // a jump host's process may hold the output
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case hasExited && exited.ExitCode() > 0 && exited.ExitCode() != ownFailure:
		return &ExitError{Code: exited.ExitCode()}
	}
	return explain(c.target, said.String(), err)
}

// Close ends the connection.
func (c *Conn) Close() {
	if c.socket == "" {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), exitTime)
	defer cancel()
	_ = c.command(ctx, "-O", "exit").Run() // it fails if there is no connection
}

// command prepares a run of ssh with further options.
func (c *Conn) command(ctx context.Context, more ...string) *exec.Cmd {
	args := slices.Concat(options, more)
	if c.socket != "" {
		args = append(args, "-o", "ControlMaster=auto", "-o", "ControlPath="+c.socket, "-o", fmt.Sprintf("ControlPersist=%.0f", c.idle.Seconds()))
	}

	isSilent := !c.asks && c.socket != "" // without a shared connection, every use may need a password
	if isSilent {
		args = append(args, "-o", "BatchMode=yes")
	}

	cmd := exec.CommandContext(ctx, "ssh", append(args, c.target.args()...)...)
	cmd.WaitDelay = exitTime
	if isSilent {
		leaveTerminal(cmd)
	}
	return cmd
}
