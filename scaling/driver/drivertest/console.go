package drivertest

import (
	"bytes"
	"crypto/rand"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
)

// ConsoleHarness is a driver with [driver.Consoles] whose instances have /bin/sh, cat, sleep and stty.
type ConsoleHarness struct {
	Driver driver.Driver
	// Spec describes an instance that runs a script in /bin/sh, with GREETING=hello in its environment.
	Spec func(id, script string) driver.Spec
}

// RunConsoles is the suite that each driver with [driver.Consoles] passes.
func RunConsoles(t *testing.T, open func(*testing.T) *ConsoleHarness) {
	for name, test := range map[string]func(*testing.T, *ConsoleHarness){
		"pipes": consolePipes, "terminal": consoleTerminal, "close": consoleClose, "instance ends": consoleEndsWithInstance,
		"own console": consoleOfRun, "missing program": consoleWithoutProgram,
	} {
		t.Run(name, func(t *testing.T) { test(t, open(t)) })
	}
}

// transcript collects the output of a session.
type transcript struct {
	mu   sync.Mutex
	text bytes.Buffer
}

// Write implements [io.Writer].
func (w *transcript) Write(b []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.Write(b)
}

// String returns the output so far.
func (w *transcript) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.text.String()
}

// attached is a session whose output is being collected.
type attached struct {
	driver.Session
	stdout, stderr transcript
	wait           func() (driver.Exit, error)
}

func attach(t *testing.T, s driver.Session, err error) *attached {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}

	a := &attached{Session: s}
	a.wait = sync.OnceValues(func() (driver.Exit, error) { return s.Wait(&a.stdout, &a.stderr) })
	go func() { _, _ = a.wait() }()
	t.Cleanup(func() {
		s.Close()
		_, _ = a.wait()
	})
	return a
}

func (a *attached) await(t *testing.T, text string) {
	t.Helper()
	Eventually(t, "the command prints "+text, func() bool { return strings.Contains(a.stdout.String(), text) })
}

func (a *attached) wantExit(t *testing.T, code int) {
	t.Helper()
	if exit, err := a.wait(); err != nil || !exit.Known || exit.Code != code {
		t.Fatalf("%+v, %v, want status %d; stderr %q", exit, err, code, &a.stderr)
	}
}

func (h *ConsoleHarness) start(t *testing.T, s driver.Spec) {
	t.Helper()
	if _, err := h.Driver.Start(t.Context(), s); err != nil {
		t.Fatal(err)
	}
}

func (h *ConsoleHarness) serve(t *testing.T) { h.start(t, h.Spec("host", "exec sleep 120")) }

func (h *ConsoleHarness) exec(t *testing.T, c driver.Console, script string) *attached {
	t.Helper()
	s, err := h.Driver.(driver.Consoles).ExecConsole(t.Context(), "host", driver.ConsoleExec{Console: c, Argv: []string{"sh", "-c", script}})
	return attach(t, s, err)
}

func consolePipes(t *testing.T, h *ConsoleHarness) {
	h.serve(t)
	a := h.exec(t, driver.Console{}, `cat; printf "$GREETING" >&2; exit 7`)

	data := make([]byte, 1<<20)
	_, _ = rand.Read(data)
	_, _ = a.Write(data)
	_ = a.CloseInput()

	a.wantExit(t, 7)
	if a.stdout.String() != string(data) || a.stderr.String() != "hello" {
		t.Errorf("%d of %d bytes; stderr %q", len(a.stdout.String()), len(data), &a.stderr)
	}
}

func consoleTerminal(t *testing.T, h *ConsoleHarness) {
	h.serve(t)
	a := h.exec(t, driver.Console{Terminal: true, Rows: 30, Columns: 100, Term: "vt100"},
		`trap 'exit 9' INT; echo "is $TERM"; while read -r line; do stty size; done`)
	a.await(t, "is vt100")

	_, _ = io.WriteString(a, "\n")
	a.await(t, "30 100")

	_ = a.Resize(40, 120)
	_, _ = io.WriteString(a, "\n")
	a.await(t, "40 120")

	_, _ = io.WriteString(a, "\x03\n") // a shell that is just about to read runs its trap only after a line
	a.wantExit(t, 9)
}

// consoleClose: no process of a pipeline goes on, or sees the end of its input.
func consoleClose(t *testing.T, h *ConsoleHarness) {
	h.serve(t)
	a := h.exec(t, driver.Console{}, `cat | { echo $$ >"$TMPDIR/pid"; echo ready; cat; : >"$TMPDIR/eof"; }`)
	a.await(t, "ready")
	a.Close()

	Eventually(t, "the command is gone", func() bool {
		exit, err := h.exec(t, driver.Console{}, `read -r pid <"$TMPDIR/pid" && ! test -e "/proc/$pid"`).wait()
		return err == nil && exit.Clean()
	})
	h.exec(t, driver.Console{}, `! test -e "$TMPDIR/eof"`).wantExit(t, 0)
}

func consoleEndsWithInstance(t *testing.T, h *ConsoleHarness) {
	h.serve(t)
	a := h.exec(t, driver.Console{}, `trap '' TERM; echo ready; cat`)
	a.await(t, "ready")

	if _, err := h.Driver.Stop(t.Context(), "host", driver.StopSpec{Term: 1, Signal: "TERM", Timeout: 1 << 50}); err != nil {
		t.Fatal(err)
	}
	if exit, err := a.wait(); err == nil && exit.Clean() {
		t.Errorf("the command has succeeded: %+v", exit)
	}
}

func consoleOfRun(t *testing.T, h *ConsoleHarness) {
	spec := h.Spec("run", "echo first; cat; exit 5")
	spec.Console = &driver.Console{}
	h.start(t, spec)

	s, err := h.Driver.(driver.Consoles).AttachConsole("run")
	a := attach(t, s, err)
	if _, err := h.Driver.(driver.Consoles).AttachConsole("run"); fsm.KindOf(err) != fsm.Conflict {
		t.Errorf("a second client: %v", err)
	}

	_, _ = io.WriteString(a, "secret")
	_ = a.CloseInput()
	a.wantExit(t, 5)

	log, err := h.Driver.Logs(t.Context(), "run", driver.LogQuery{})
	if a.stdout.String() != "first\nsecret" || err != nil || len(log.Data) > 0 {
		t.Errorf("output %q; log %q, %v", &a.stdout, log.Data, err)
	}
}

func consoleWithoutProgram(t *testing.T, h *ConsoleHarness) {
	h.serve(t)
	_, err := h.Driver.(driver.Consoles).ExecConsole(t.Context(), "host", driver.ConsoleExec{Argv: []string{"no-such-program"}})
	if err == nil || !strings.Contains(err.Error(), "no-such-program") {
		t.Errorf("got %v", err)
	}
}
