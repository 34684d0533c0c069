package upgrade

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

const (
	// launcherCommand is the first argument of the launcher.
	launcherCommand = "launch-successor"
	// ownBinary is the running program, also after its file was replaced.
	ownBinary = "/proc/self/exe"
	// statusTimeout bounds the wait for the exit of a successor that has closed its channel.
	statusTimeout = 5 * time.Second
)

// InitLauncher turns this process into the launcher of a successor if it was started as one, and does not return then.
//
// systemd notices the exit only of its own children. The launcher starts the successor, prints its pid and exits, so that
// systemd becomes the parent. It waits for the end of its input first, which keeps the pid from being reused.
// A byte of input asks it to wait for the successor's exit, and to print the status.
func InitLauncher() {
	if len(os.Args) < 3 || os.Args[1] != launcherCommand {
		return
	}

	channel := os.NewFile(channelFD, "channel")
	files := []*os.File{nil, os.Stderr, os.Stderr, channel}
	files[0], _ = os.Open(os.DevNull) // the start fails without it
	child, err := spawn.StartProcess(os.Args[2], os.Args[2:], &os.ProcAttr{Files: files})
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	_ = channel.Close() // so that it ends with the successor
	fmt.Println(child.Pid)

	if n, _ := os.Stdin.Read(make([]byte, 1)); n > 0 {
		if state, err := child.Wait(); err == nil {
			fmt.Println(state)
		}
	}
	os.Exit(0)
}

// launcher is a process that runs [InitLauncher].
type launcher struct {
	cmd    *exec.Cmd
	input  io.WriteCloser
	output *bufio.Reader
}

// launch starts a successor. The caller must dismiss its launcher.
func launch(path string, args []string, channel *os.File) (*os.Process, *launcher, error) {
	cmd := &exec.Cmd{Path: ownBinary, Args: slices.Concat([]string{path, launcherCommand, path}, args), Stderr: os.Stderr, ExtraFiles: []*os.File{channel}}
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, nil, err
	}
	if err := spawn.Start(cmd); err != nil {
		return nil, nil, err
	}
	l := &launcher{cmd: cmd, input: input, output: bufio.NewReader(output)}

	text := l.readLine()
	pid, err := strconv.Atoi(text)
	if err != nil {
		l.dismiss()
		return nil, nil, startError(cmp.Or(text, "its launcher has failed"))
	}
	process, err := os.FindProcess(pid)
	if err != nil {
		l.dismiss()
		return nil, nil, err
	}
	return process, l, nil
}

// readLine returns "" if the launcher has ended.
func (l *launcher) readLine() string {
	line, _ := l.output.ReadString('\n')
	return strings.TrimSpace(line)
}

// exitStatus returns how the successor has ended, such as "exit status 1", or "" if that is not known.
func (l *launcher) exitStatus() string {
	if _, err := l.input.Write([]byte{0}); err != nil {
		return "" // it was dismissed
	}
	timer := time.AfterFunc(statusTimeout, func() { _ = l.cmd.Process.Kill() })
	defer timer.Stop()
	return l.readLine()
}

// dismiss ends the launcher, which gives the successor its final parent. Further calls do nothing.
func (l *launcher) dismiss() {
	_ = l.input.Close()
	_ = l.cmd.Wait() // its output says it all
}
