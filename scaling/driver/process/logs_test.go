//go:build linux

package process_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// writers lists the living log writers of a node.
func (n *node) writers() (pids []int) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		line, _ := os.ReadFile(file)
		if bytes.Contains(line, []byte("\x00log-writer\x00"+n.cfg.Dir+"\x00")) {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			pids = append(pids, pid)
		}
	}
	return pids
}

// writer waits until a node has one writer, which is not a former one, and returns its pid.
func (n *node) writer(t *testing.T, former int) int {
	t.Helper()
	var pids []int
	drivertest.Eventually(t, "one new log writer", func() bool {
		pids = n.writers()
		return len(pids) == 1 && pids[0] != former
	})
	return pids[0]
}

func killWriter(t *testing.T, pid int) {
	t.Helper()
	must(t, syscall.Kill(pid, syscall.SIGKILL))
	drivertest.Eventually(t, "the end of the writer", func() bool { return !lives(pid) })
}

// wholeLog reads a log from its beginning, and fails at a gap.
func (n *node) wholeLog(t *testing.T, id string) []byte {
	t.Helper()
	var all []byte
	for {
		c, err := n.Logs(t.Context(), id, driver.LogQuery{Offset: int64(len(all))})
		must(t, err)
		if c.Offset != int64(len(all)) {
			t.Fatalf("the bytes from %d to %d are lost", len(all), c.Offset)
		}
		if len(c.Data) == 0 {
			return all
		}
		all = append(all, c.Data...)
	}
}

// numbered is the output of the instance "burst": lines of 200 bytes.
func numbered(lines int) []byte {
	text := make([]byte, 0, lines*200)
	rest := " " + strings.Repeat("x", 191) + "\n"
	for k := range lines {
		text = append(strconv.AppendInt(text, int64(1_000_000+k), 10), rest...)
	}
	return text
}

func TestReopeningStderrKeepsTheLog(t *testing.T) {
	check := func(t *testing.T, change ...func(*process.Config)) {
		n := open(t, append(change, allowShell)...)
		n.run(t, shell("a", `echo one; echo two > /dev/stderr; echo three | tee /dev/stderr > /dev/null; printf end`))
		n.wait(t, "a")
		if got := string(n.wholeLog(t, "a")); got != "one\ntwo\nthree\nend" {
			t.Errorf("got %q", got)
		}
	}
	t.Run("own user", func(t *testing.T) { check(t) })
	t.Run("another user", func(t *testing.T) {
		needRoot(t)
		check(t, asNobody)
	})
}

func TestABurstOf30MBIsKeptWhole(t *testing.T) {
	tier.Require(t, tier.CI)
	n := open(t, func(c *process.Config) { c.LogEvery = 50 * time.Millisecond }) // periodic rotation must not interfere
	n.run(t, sample("a", "burst", "150000"))
	n.wait(t, "a")

	if got := n.wholeLog(t, "a"); !bytes.Equal(got, numbered(150000)) {
		t.Errorf("the log differs, and has %d bytes", len(got))
	}
	if info, err := os.Stat(filepath.Join(n.cfg.Dir, "a", "log.2")); err != nil || info.Size() != 10<<20 {
		t.Errorf("the log is not rotated at 10 MiB: %v", err)
	}
	if left := n.writers(); left != nil {
		t.Errorf("writers without instances: %v", left)
	}
}

// burstOnCue is an instance that prints numbered lines once it has the file "go", and then exits.
func burstOnCue(t *testing.T, id string, lines int) driver.Spec {
	t.Helper()
	self, err := os.Executable()
	must(t, err)
	return shell(id, awaitFile+fmt.Sprintf(`await go; : > begun; exec "$1" %s burst %d`, helperArg, lines), self)
}

func TestOutputIsStoredWhileTheNodeIsDown(t *testing.T) {
	n := open(t, allowShell)
	st := n.run(t, burstOnCue(t, "a", 10000))
	writer := n.writer(t, 0)
	must(t, n.Close())

	n.touch(t, "a", "go")
	drivertest.Eventually(t, "the end of the instance and of its writer", func() bool { return !lives(st.PID) && !lives(writer) })

	n.reopen(t)
	n.wait(t, "a")
	if got := n.wholeLog(t, "a"); !bytes.Equal(got, numbered(10000)) {
		t.Errorf("the log differs, and has %d bytes", len(got))
	}
}

func TestOutputWaitsWhileNodeAndWriterAreDown(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, burstOnCue(t, "a", 10000))
	writer := n.writer(t, 0)
	must(t, n.Close())
	killWriter(t, writer)

	n.touch(t, "a", "go")
	drivertest.Eventually(t, "the start of the output", func() bool {
		_, err := os.Stat(filepath.Join(n.cfg.Dir, "a", "work", "begun"))
		return err == nil
	})

	n.reopen(t)
	end := n.wait(t, "a")
	if got := n.wholeLog(t, "a"); !end.Exit.Clean() || !bytes.Equal(got, numbered(10000)) {
		t.Errorf("%s; the log has %d bytes", end.Reason(), len(got))
	}
}

func TestTheWriterIsReplaced(t *testing.T) {
	n := open(t, allowShell)
	n.run(t, shell("a", awaitFile+`echo one; await 2; echo two; await 3; echo three; await never`))
	n.output(t, "a", "one")

	first := n.writer(t, 0)
	killWriter(t, first)
	n.touch(t, "a", "2")
	n.output(t, "a", "one\ntwo\n")
	second := n.writer(t, first)

	// A restarted node may be a new binary.
	n.reopen(t)
	n.writer(t, second)
	n.touch(t, "a", "3")
	n.output(t, "a", "one\ntwo\nthree\n")

	c, err := n.Logs(t.Context(), "a", driver.LogQuery{Timestamps: true})
	if err != nil || len(c.Times) != 3 || c.Times[2].Offset != int64(len("one\ntwo\n")) {
		t.Errorf("the times: %v, %v", c.Times, err)
	}
}

func TestAFrozenWriterIsReplaced(t *testing.T) {
	tier.Require(t, tier.CI)
	n := open(t, allowShell)
	n.run(t, shell("a", awaitFile+`echo one; await 2; echo two; await never`))
	n.output(t, "a", "one")

	frozen := n.writer(t, 0)
	must(t, syscall.Kill(frozen, syscall.SIGSTOP))
	n.touch(t, "a", "2")
	n.writer(t, frozen)
	n.output(t, "a", "one\ntwo\n")
}

func TestAnAdoptedPlainLogIsRotatedInPlace(t *testing.T) {
	n := open(t, allowShell, process.PlainLogs, func(c *process.Config) { c.LogBytes, c.LogEvery = 4, 5*time.Millisecond })
	n.run(t, shell("a", awaitFile+`await 1; echo one; await 2; printf two; await never`))

	n.cfg = process.Config{Dir: n.cfg.Dir, Cgroup: "off", LogBytes: 4, LogEvery: n.cfg.LogEvery}
	n.reopen(t)
	n.touch(t, "a", "1")
	drivertest.Eventually(t, "the rotation", func() bool {
		_, err := os.Stat(filepath.Join(n.cfg.Dir, "a", "log.base"))
		return err == nil
	})

	n.touch(t, "a", "2")
	n.output(t, "a", "one\ntwo")
	if left := n.writers(); left != nil {
		t.Errorf("writers without a FIFO to read: %v", left)
	}
}
