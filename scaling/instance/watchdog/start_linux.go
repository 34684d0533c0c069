package watchdog

import (
	"cmp"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

// script has the node on its standard input, and holds the command's input as file 3. A line releases that file.
const script = killFunction + `
marker= sessions=$1
while read -r _; do exec 3>&-; done
kill_all
while kill_all; do sleep 1 || exit; done
`

// finishTimeout is how long the dismissal of a triggered watchdog waits for it to finish.
const finishTimeout = 10 * time.Second

// Watchdog guards one command. The methods of a nil Watchdog do nothing.
type Watchdog struct {
	process   *os.Process
	lifeline  *os.File
	triggered atomic.Bool
}

// Start guards a session of processes, and holds the node's end of their input.
func Start(session int, input syscall.Conn) (*Watchdog, error) {
	held, err := duplicate(input)
	if err != nil {
		return nil, err
	}
	defer held.Close() //nolint:errcheck // the watchdog has its own

	stdin, lifeline, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close() //nolint:errcheck // only read

	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		_ = lifeline.Close()
		return nil, err
	}
	defer null.Close() //nolint:errcheck // it keeps nothing

	process, err := spawn.StartProcess(Shell, []string{Shell, "-c", script, "paceline-watchdog", strconv.Itoa(session)}, &os.ProcAttr{
		Dir: "/", Env: []string{"PATH=/usr/bin:/bin"}, Files: []*os.File{stdin, null, null, held}, Sys: &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		_ = lifeline.Close()
		return nil, err
	}
	return &Watchdog{process: process, lifeline: lifeline}, nil
}

// duplicate returns a file that a child can inherit. Passing the original would put it into blocking mode.
func duplicate(c syscall.Conn) (*os.File, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil, err
	}

	var copied int
	var dupErr error
	err = raw.Control(func(fd uintptr) { copied, dupErr = unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0) })
	if err := cmp.Or(err, dupErr); err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(copied), "input"), nil
}

// ReleaseInput has the watchdog close its copy of the input, which has really ended.
func (w *Watchdog) ReleaseInput() {
	if w != nil {
		_, _ = w.lifeline.WriteString("\n")
	}
}

// Trigger has the watchdog act as if the node had died.
func (w *Watchdog) Trigger() {
	if w != nil {
		w.triggered.Store(true)
		_ = w.lifeline.Close()
	}
}

// Dismiss ends the watchdog of a command that has ended. It may be called again.
// One that was triggered finishes first, or it would leave processes that it has stopped and not yet killed.
func (w *Watchdog) Dismiss() {
	if w == nil {
		return
	}

	var patience time.Duration
	if w.triggered.Load() {
		patience = finishTimeout
	}
	kill := time.AfterFunc(patience, func() { _ = w.process.Kill() })
	defer kill.Stop()

	_, _ = w.process.Wait()
	_ = w.lifeline.Close()
}
