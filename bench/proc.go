package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// proc is one server process of a cluster, which can be started again with
// the same arguments after it was ended.
type proc struct {
	binary string
	args   []string
	env    []string // beside the environment of this process
	log    string
	debug  string // where a paceline node serves profiles; empty unless they are wanted
	// traffic is where the proxy of a paceline node listens; empty if it is off.
	traffic string
	// session gives it a session of its own, and so its own share of CPU time where the kernel has autogroups.
	session bool

	// Process is the latest run.
	*harness.Process
}

// serveProfiles makes a paceline node that has not started yet serve its profiles at an address.
func (p *proc) serveProfiles(addr string) {
	p.debug = addr
	p.args = append(p.args, "--debug-addr", addr)
}

// start runs the process; its output goes to the end of the log file.
func (p *proc) start() error {
	cmd := exec.Command(p.binary, p.args...)
	cmd.Env = slices.Concat(os.Environ(), []string{harness.AllowUnconfined}, p.env)
	// A group of its own keeps the terminal's interrupt from it: we end it.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !p.session, Setsid: p.session}

	run, err := harness.Start(cmd, p.log)
	if err != nil {
		return err
	}
	p.Process = run
	return nil
}

// stop ends the process, gently first.
func (p *proc) stop() { _ = p.Stop(stopDeadline) }

// lastLog is the end of the process's output, for an error message.
func (p *proc) lastLog() string { return harness.Tail(p.log, 15) }

// rssMiB is the resident memory of the process.
func (p *proc) rssMiB() (float64, error) { return residentMiB(p.Pid()) }

// peakMiB is the most resident memory that the process has had.
func (p *proc) peakMiB() (float64, error) { return statusMiB(p.Pid(), "VmHWM") }

func residentMiB(pid int) (float64, error) { return statusMiB(pid, "VmRSS") }

// statusMiB reads a size from the status of a process.
func statusMiB(pid int, field string) (float64, error) {
	text, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "status"))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, field+":"); ok {
			kb, err := strconv.ParseFloat(strings.Fields(rest)[0], 64)
			return kb / 1024, err
		}
	}
	return 0, fmt.Errorf("no %s in the status of process %d", field, pid)
}

// writtenBytes is how much the process has made the kernel write to disks.
func (p *proc) writtenBytes() (float64, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", p.Pid()))
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "write_bytes:"); ok {
			return strconv.ParseFloat(strings.TrimSpace(rest), 64)
		}
	}
	return 0, fmt.Errorf("the kernel does not count the writes of process %d", p.Pid())
}

// killInstancesBelow kills the instances of the nodes with their data below dir. A node that stops leaves its
// instances running, and here nobody comes back for them.
func killInstancesBelow(dir string) {
	for _, pid := range marked("PACELINE_DIR=" + dir + "/") {
		_ = syscall.Kill(pid, syscall.SIGKILL)
		_, _ = syscall.Wait4(pid, nil, 0, nil) // ours, see harness.AdoptOrphans; or gone
	}
}

// ownPorts serves all clusters of a run, which follow one another.
var ownPorts = sync.OnceValues(harness.ReserveBlock)

// freePorts returns ports that nobody uses.
func freePorts(n int) ([]int, error) {
	block, err := ownPorts()
	if err != nil {
		return nil, err
	}
	return block.Take(n)
}

// poll asks ok every few milliseconds until it agrees or ctx ends.
func poll(ctx context.Context, every time.Duration, ok func() bool) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for !ok() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
	}
	return nil
}
