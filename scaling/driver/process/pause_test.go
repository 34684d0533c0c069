//go:build linux

package process_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// appendLoop defines loop, which appends to a file of the volume from ever new processes, until the volume is gone.
const appendLoop = `loop() { k=0; while [ $k -lt 20000 ] && /bin/sh -c "echo >> $DATA/$1"; do sleep 0.01; k=$((k+1)); done; }; `

// volumeDir is a directory that instances append to.
type volumeDir string

func (v volumeDir) volumes() []driver.Volume {
	return []driver.Volume{{Name: "data", ID: string(v), Dir: string(v)}}
}

func (v volumeDir) size(file string) int64 {
	info, err := os.Stat(filepath.Join(string(v), file))
	if err != nil {
		return 0
	}
	return info.Size()
}

func (v volumeDir) awaitWrites(t *testing.T, files ...string) {
	t.Helper()
	for _, file := range files {
		before := v.size(file)
		drivertest.Eventually(t, file+" grows", func() bool { return v.size(file) >= before+3 })
	}
}

func (n *node) runWriter(t *testing.T, id, script string) (volumeDir, driver.Status) {
	v := volumeDir(t.TempDir())
	must(t, os.Chmod(filepath.Dir(string(v)), 0o711))
	s := shellSpec(id, appendLoop+script)
	s.Environment = map[string]string{"DATA": string(v), "LOOP": appendLoop}
	s.Mounts = driver.Mounts{Dir: string(v), Volumes: v.volumes()}
	return v, n.run(t, s)
}

func (n *node) pause(t *testing.T, v volumeDir) (resume func() error) {
	t.Helper()
	resume, err := n.PauseVolumeUsers(t.Context(), "web", v.volumes(), time.Now().Add(helperLife))
	must(t, err)
	t.Cleanup(func() { _ = resume() })
	return resume
}

func isStopped(pid int) bool { return stateOf(pid) == 'T' }

func stateOf(pid int) byte {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	state, _, _, _ := process.StatFields(string(stat))
	return state
}

func TestAPauseHoldsEveryWriterOfAVolume(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	asUser, asNode := func(*process.Config) {}, func(_ *testing.T, f func()) { f() }
	if process.CanRunAs(nobody, nobody) == nil {
		asUser, asNode = asNobody, withoutCapabilities // such a node reads a process's links only as its owner
	}

	n := open(t, allowOnlyShell, asUser)
	other, _ := n.runWriter(t, "other", "loop rows")
	v, _ := n.runWriter(t, "db", `
(cd /; setsid sh -c "$LOOP loop daemon" > /dev/null 2>&1 &)
(env -i DATA="$DATA" setsid sh -c "$LOOP loop at-home" > /dev/null 2>&1 &)
(cd /; env -i DATA="$DATA" setsid sh -c "$LOOP loop with-file" > /dev/null 2>&1 3>> "$DATA/lock" &)
(cd "$DATA"; env -i DATA="$DATA" setsid sh -c "$LOOP loop stray" > /dev/null 2>&1 &)
cd /
env -i DATA="$DATA" setsid sh -c "$LOOP loop child" > /dev/null 2>&1 &
loop first`)

	script := `cd /; exec env -i DATA="$DATA" sh -c "$LOOP loop console"`
	console, err := n.ExecConsole(t.Context(), "db", driver.ConsoleExec{Argv: []string{"/bin/sh", "-c", script}})
	must(t, err)
	defer console.Close()

	files := []string{"first", "daemon", "at-home", "with-file", "stray", "child", "console"}
	sizes := func() (all []int64) {
		for _, file := range files {
			all = append(all, v.size(file))
		}
		return all
	}

	v.awaitWrites(t, files...)
	var resume func() error
	asNode(t, func() { resume = n.pause(t, v) })
	before := fmt.Sprint(sizes())
	other.awaitWrites(t, "rows", "rows")
	if after := fmt.Sprint(sizes()); after != before {
		t.Errorf("during the pause, the sizes of %q went from %s to %s", files, before, after)
	}

	must(t, resume())
	v.awaitWrites(t, files...)

	must(t, os.Rename(string(v), filepath.Join(t.TempDir(), "gone"))) // this ends the loops, of which no stop reaches all
}

func TestResumeReportsAPauseThatDidNotHold(t *testing.T) {
	for signal, says := range map[syscall.Signal]string{syscall.SIGCONT: "ran during the pause", syscall.SIGKILL: "during the pause"} {
		t.Run(signal.String(), func(t *testing.T) {
			t.Parallel()
			n := open(t, allowOnlyShell)
			v, st := n.runWriter(t, "db", "exec sleep 120")

			resume := n.pause(t, v)
			must(t, syscall.Kill(st.PID, signal))
			drivertest.Eventually(t, "the signal has its effect", func() bool { return !isStopped(st.PID) })
			if err := resume(); err == nil || !strings.Contains(err.Error(), says) {
				t.Errorf("got %v, want %q", err, says)
			}
		})
	}
}

func TestAPauseDoesNotContinueWhatAUserHasStopped(t *testing.T) {
	t.Parallel()
	n := open(t, allowOnlyShell)
	v, st := n.runWriter(t, "db", "exec sleep 120")

	must(t, syscall.Kill(st.PID, syscall.SIGSTOP))
	drivertest.Eventually(t, "it stops", func() bool { return isStopped(st.PID) })
	must(t, n.pause(t, v)())
	n.reopen(t)
	if !isStopped(st.PID) {
		t.Error("it runs")
	}
}

// watchJob is a shell with job control, whose job has several threads. It ends when it sees the job stop.
func watchJob(mode string) int {
	job, err := os.StartProcess("/proc/self/exe", []string{"job", helperArg, mode}, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		return 1
	}
	_, _ = syscall.Wait4(job.Pid, nil, syscall.WUNTRACED, nil)
	return 1
}

// endFirstThread leaves a process to its other threads. It returns if the runtime has moved main to another one.
func endFirstThread() {
	runtime.LockOSThread()
	if syscall.Gettid() != os.Getpid() {
		return
	}

	go func() {
		for end := time.Now().Add(helperLife); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
			if stateOf(os.Getpid()) == 'Z' {
				fmt.Println("hello")
			}
		}
		os.Exit(0)
	}()
	_, _, _ = syscall.Syscall(syscall.SYS_EXIT, 0, 0, 0)
}

func TestAParentDoesNotSeeItsChildStop(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, job := range []string{"serve", "headless"} {
		t.Run(job, func(t *testing.T) { pauseJob(t, job) })
	}
}

func pauseJob(t *testing.T, job string) {
	t.Parallel()
	n := open(t)
	v := volumeDir(t.TempDir())
	s := sample("shell", "job-control", job)
	s.Mounts = driver.Mounts{Dir: string(v), Volumes: v.volumes()}
	st := n.run(t, s)
	n.output(t, "shell", "hello")

	for range 3 {
		resume := n.pause(t, v)
		if !isStopped(st.PID) {
			t.Fatal("it has ended, or runs")
		}
		must(t, resume())
	}
}

// bePausingNode freezes during a pause, and prints its outcome if it is continued. The limit is doubled until this machine can begin a pause within it.
func bePausingNode(dir, volume, limitText string) int {
	d, err := process.New(process.Config{Dir: dir, Cgroup: "off"})
	limit, _ := time.ParseDuration(limitText)

	for ; err == nil && limit < 2*time.Hour; limit *= 2 {
		resume, err := d.PauseVolumeUsers(context.Background(), "web", volumeDir(volume).volumes(), time.Now().Add(limit))
		if err == nil {
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
			_, _ = os.Stdin.Read(make([]byte, 1))
			fmt.Println("resume:", resume())
			return 0
		}
	}
	fmt.Println(err)
	return 1
}

func TestAPauseEndsWithoutItsNode(t *testing.T) {
	tier.Require(t, tier.CI)

	for _, fate := range []string{"frozen", "killed", "killed with its resumer"} {
		t.Run(fate, func(t *testing.T) {
			t.Parallel()
			n := open(t, allowOnlyShell, process.PlainLogs)
			v, st := n.runWriter(t, "db", "loop child & loop first")
			v.awaitWrites(t, "first", "child")
			must(t, n.Close())
			defer n.reopen(t)

			limit := "1h"
			if fate == "frozen" {
				limit = "500ms"
			}
			cmd := exec.Command("/proc/self/exe", helperArg, "pausing-node", n.cfg.Dir, string(v), limit)
			input, err := cmd.StdinPipe()
			must(t, err)
			log := filepath.Join(t.TempDir(), "log")
			pausing, err := harness.Start(cmd, log)
			must(t, err)
			defer pausing.Kill() //nolint:errcheck // it has usually ended
			drivertest.Eventually(t, "the node freezes", func() bool { return isStopped(pausing.Pid()) })

			switch fate {
			case "killed":
				must(t, pausing.Kill())
			case "killed with its resumer":
				for _, pid := range harness.Children(pausing.Pid()) {
					must(t, syscall.Kill(pid, syscall.SIGKILL))
				}
				must(t, pausing.Kill())
				if !isStopped(st.PID) {
					t.Error("the instance was not paused")
				}
				n.reopen(t)
			}
			v.awaitWrites(t, "first", "child")

			if fate == "frozen" {
				must(t, input.Close())
				must(t, pausing.Signal(syscall.SIGCONT))
				<-pausing.Exited()
				if said := harness.Tail(log, 5); !strings.Contains(said, "during the pause") {
					t.Errorf("the node said: %s", said)
				}
			}
		})
	}
}
