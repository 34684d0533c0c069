//go:build linux

package watchdog_test

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/scaling/instance/watchdog"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pipeline starts a guarded session that prints "end" when its input has ended, and returns that input and the rest of its output.
func pipeline(t *testing.T) (input *os.File, guard *watchdog.Watchdog, rest func() string) {
	stdin, input, err := os.Pipe()
	must(t, err)

	cmd := exec.Command(watchdog.Shell, "-c", "cat | { echo ready; cat; echo end; }")
	cmd.Stdin, cmd.SysProcAttr = stdin, &syscall.SysProcAttr{Setsid: true}
	stdout, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	must(t, stdin.Close())

	output := bufio.NewReader(stdout)
	_, err = output.ReadString('\n')
	must(t, err)

	guard, err = watchdog.Start(cmd.Process.Pid, input)
	must(t, err)
	t.Cleanup(guard.Dismiss)

	return input, guard, func() string {
		text, _ := io.ReadAll(output)
		_ = cmd.Wait()
		return string(text)
	}
}

func TestADeadNodeIsNoEndOfInput(t *testing.T) {
	input, guard, rest := pipeline(t)

	must(t, input.Close()) // as the kernel does
	guard.Trigger()
	if text := rest(); text != "" {
		t.Errorf("the command went on: %q", text)
	}
}

func TestTheRealEndOfInputPasses(t *testing.T) {
	input, guard, rest := pipeline(t)

	guard.ReleaseInput()
	must(t, input.Close())
	if text := rest(); text != "end\n" {
		t.Errorf("got %q", text)
	}
}

// A driver dismisses the watchdog as soon as the first process is gone. The others would stay, stopped.
func TestATriggeredWatchdogFinishesItsWork(t *testing.T) {
	input, guard, rest := pipeline(t)

	guard.Trigger()
	guard.Dismiss()
	must(t, input.Close())
	if text := rest(); text != "" {
		t.Errorf("the command went on: %q", text)
	}
}
