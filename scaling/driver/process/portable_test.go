//go:build linux

package process_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/sys/spawn"
	"github.com/pacelinehq/paceline/internal/testing/tier"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

func portableConfig(dir string) process.Config {
	return process.Config{Dir: dir, SelfArgs: []string{helperArg}, Allow: []string{"/bin/sh"}, PortMin: 21000, PortMax: 25999, Node: fsm.Resources{MemoryMiB: 1024}}
}

func openPortable(t *testing.T, cfg process.Config) driver.Driver {
	t.Helper()
	d, err := process.NewPortable(cfg)
	must(t, err)
	t.Cleanup(func() { must(t, d.Close()) })
	return d
}

func TestPortableConformance(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.RequireProgram(t, "ps")

	drivertest.Run(t, func(t *testing.T) *drivertest.Harness {
		cfg := portableConfig(t.TempDir())
		cfg.Allow = []string{t.TempDir() + "/"}

		h := &drivertest.Harness{Driver: openPortable(t, cfg), Spec: conformingSpecs(cfg), EndsWithNode: true}
		h.Reopen = func(t *testing.T) driver.Driver {
			must(t, h.Driver.Close())
			return openPortable(t, cfg)
		}
		return h
	})
}

// stubbornFamily is an instance of two processes that print their PIDs. They ignore TERM, and send it to their guard.
var stubbornFamily = driver.Spec{ID: "a", Command: "/bin/sh", Args: []string{"-c", `trap '' TERM; kill 0; sleep 120 & echo $$ $!; wait`}}

// bePortableNode starts an instance in a directory, for a test that kills this process.
func bePortableNode(dir string) {
	d, err := process.NewPortable(portableConfig(dir))
	if err == nil {
		_, err = d.Start(context.Background(), stubbornFamily)
	}
	fmt.Println(err)
}

// wantFamilyEnded waits until [stubbornFamily] runs, calls end, and waits until its processes are gone.
func wantFamilyEnded(t *testing.T, dir string, end func() error) {
	t.Helper()
	var pids []string
	drivertest.Eventually(t, "the instance runs", func() bool {
		log, _ := os.ReadFile(filepath.Join(dir, "a", "log"))
		pids = strings.Fields(string(log))
		return len(pids) == 2
	})

	must(t, end())
	for _, pid := range pids {
		drivertest.Eventually(t, "process "+pid+" ends", func() bool {
			stat, err := os.ReadFile("/proc/" + pid + "/stat")
			return err != nil || strings.Contains(string(stat), ") Z ")
		})
	}
}

func TestPortableInstancesDieWithTheirNode(t *testing.T) {
	dir := t.TempDir()
	node := exec.CommandContext(t.Context(), "/proc/self/exe", helperArg, "portable-node", dir)
	must(t, spawn.Start(node))
	wantFamilyEnded(t, dir, node.Process.Kill)
	_ = node.Wait()

	st, err := openPortable(t, portableConfig(dir)).Wait(t.Context(), "a")
	if err != nil || !st.Exit.NodeFault || !st.Exit.Unobserved {
		t.Errorf("after the restart: %+v, %v", st.Exit, err)
	}
}

func TestPortableStopLeavesNoProcess(t *testing.T) {
	dir := t.TempDir()
	d := openPortable(t, portableConfig(dir))
	_, err := d.Start(t.Context(), stubbornFamily)
	must(t, err)

	wantFamilyEnded(t, dir, func() error {
		_, err := d.Stop(t.Context(), "a", driver.StopSpec{SignalAll: true, Timeout: time.Millisecond})
		return err
	})
}

func TestPortableRefusals(t *testing.T) {
	d := openPortable(t, portableConfig(t.TempDir()))
	if _, offers := d.(driver.VolumeDriver); offers {
		t.Error("the driver offers volumes")
	}

	for want, s := range map[string]driver.Spec{
		"has volumes":            {Mounts: driver.Mounts{Volumes: []driver.Volume{{Name: "data"}}}},
		"has secret files":       {Files: map[string][]byte{"key": nil}},
		"--allow-env DYLD_":      {Environment: map[string]string{"DYLD_INSERT_LIBRARIES": "x"}},
		"--allow-env LD_PRELOAD": {Environment: map[string]string{"LD_PRELOAD": "x"}, AllowedEnv: []string{"LD_PRELOAD"}},
	} {
		s.ID, s.Command = "a", "/bin/sh"
		if _, err := d.Start(t.Context(), s); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}

	if _, err := process.NewPortable(process.Config{Dir: t.TempDir(), UID: 65534}); fsm.KindOf(err) != fsm.Invalid {
		t.Errorf("another user: %v", err)
	}
}

func TestPortableDriverLeavesAdoptableInstancesAlone(t *testing.T) {
	n := open(t)
	n.serve(t, "a")
	must(t, n.Close())

	if _, err := process.NewPortable(n.cfg); !strings.Contains(fmt.Sprint(err), "cannot adopt") {
		t.Errorf("got %v", err)
	}

	n.reopen(t)
	n.stop(t, "a")
	must(t, n.Close())
	openPortable(t, n.cfg)
}

func TestPortableChecks(t *testing.T) {
	t.Setenv("NODE_TOKEN", "secret")
	d := openPortable(t, portableConfig(t.TempDir()))
	_, err := d.Start(t.Context(), sample("a", "serve"))
	must(t, err)

	must(t, d.Exec(t.Context(), "a", []string{"/bin/sh", "-c", `test "$PACELINE_INSTANCE$NODE_TOKEN" = a`}))
	if err := d.Exec(t.Context(), "a", []string{"/bin/ls"}); fsm.KindOf(err) != fsm.Forbidden {
		t.Errorf("a command that is not allowed: %v", err)
	}

	err = d.Exec(t.Context(), "a", []string{"/bin/sh", "-c", "echo sick; exit 1"})
	if failure, ok := errors.AsType[*driver.OutputError](err); !ok || failure.Output != "sick" {
		t.Errorf("a failing check: %v", err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := d.Exec(ctx, "a", []string{"/bin/sh", "-c", "sleep 120"}); !strings.Contains(fmt.Sprint(err), "timed out") {
		t.Errorf("a check that hangs: %v", err)
	}
}

func TestCPUTimesOfPS(t *testing.T) {
	for clock, want := range map[string]string{"00:01:02": "1m2s", "2-03:04:05": "51h4m5s", "0:00.25": "250ms", "125:01.50": "2h5m1.5s", "-": "", "": ""} {
		got, err := process.CPUOfPS("  71    70   5120   " + clock + "\n")
		if (err != nil) != (want == "") || (err == nil && got.String() != want) {
			t.Errorf("%q: got %s, %v; want %q", clock, got, err, want)
		}
	}
}

// These paths compile for macOS and work in the tests, but macOS does not have them.
func TestPortableFilesNameNoPathOfLinux(t *testing.T) {
	files, err := filepath.Glob("*.go")
	must(t, err)

	paths := regexp.MustCompile(`"/(proc|sys|run|dev/shm)\b`)
	for _, file := range files {
		text, err := os.ReadFile(file)
		must(t, err)
		if !strings.HasPrefix(string(text), "//go:build linux") && paths.Match(text) {
			t.Errorf("%s uses %s", file, paths.Find(text))
		}
	}
}
