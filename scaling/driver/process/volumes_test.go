//go:build linux

package process_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/driver"
	"github.com/pacelinehq/paceline/scaling/driver/drivertest"
	"github.com/pacelinehq/paceline/scaling/driver/process"
)

// openWithVolumes returns a root node whose instances are confined, and whose allow-list includes its data directory.
func openWithVolumes(t *testing.T) *node {
	needRoot(t)
	data, err := os.MkdirTemp("/var/lib", "paceline-test-") // a place where instances cannot make files
	if err != nil {
		t.Skip(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(data) })
	must(t, os.Mkdir(data+"/volumes", 0o711)) // it must not keep the driver from opening the data directory

	return open(t, asNobody, func(c *process.Config) {
		c.Dir, c.Volumes, c.Private, c.Allow = data+"/instances", data+"/volumes", []string{data}, []string{"/bin/sh", data + "/"}
	})
}

// onVolume returns a shell with the volume "data" of a group, which it creates.
func (n *node) onVolume(t *testing.T, group, id, script string) driver.Spec {
	links := filepath.Join(n.cfg.Volumes, group)
	must(t, os.MkdirAll(links, 0o711))
	must(t, os.MkdirAll(links+"/data", 0o700))

	s := sample(id, "-c", script)
	s.Command = "/bin/sh"
	s.Mounts = driver.Mounts{Dir: links, Volumes: []driver.Volume{{Name: "data", ID: group, Dir: links + "/data"}}}
	return s
}

func TestAVolumeIsOpenToItsInstanceOnly(t *testing.T) {
	n := openWithVolumes(t)
	if !n.Confines() {
		t.Skip("needs Landlock")
	}

	bank := n.onVolume(t, "bank", "bank", `echo 1 > "$ROWS" && echo "wrote $0 $(stat -c %a:%u "$PACELINE_VOLUMES"/data)"; exec sleep 60`)
	bank.Args = append(bank.Args, "${PACELINE_VOLUMES}/data")
	bank.Environment = map[string]string{"ROWS": "$PACELINE_VOLUMES/data/rows"}
	n.run(t, bank)
	dir := bank.Mounts.Volumes[0].Dir
	n.output(t, "bank", fmt.Sprintf("wrote %s 700:%d", dir, n.cfg.UID))

	n.run(t, n.onVolume(t, "shop", "shop", "cat "+dir+"/rows; echo done; exec sleep 60"))
	if out := n.output(t, "shop", "done"); !strings.Contains(out, "Permission denied") {
		t.Errorf("another instance says: %s", out)
	}

	n.reopen(t)
	read := []string{"/bin/sh", "-c", "cat " + dir + "/rows"}
	must(t, n.Exec(t.Context(), "bank", read))
	if n.Exec(t.Context(), "shop", read) == nil {
		t.Error("the check of another instance can read the volume")
	}
}

func TestAVolumeThatTheUserCannotOpenFailsTheLaunch(t *testing.T) {
	n := openWithVolumes(t)
	s := n.onVolume(t, "db", "db", "exec sleep 60")
	refuses := func(says string) {
		t.Helper()
		_, err := n.Start(t.Context(), s)
		if fsm.KindOf(err) != fsm.Unavailable || !strings.Contains(err.Error(), says) {
			t.Errorf("got %v, want %q", err, says)
		}
	}

	must(t, os.WriteFile(s.Mounts.Volumes[0].Dir+"/rows", nil, 0o600))
	refuses("chown -R")

	must(t, os.Chmod(n.cfg.Volumes, 0o700))
	refuses("chmod o+x " + n.cfg.Volumes)
}

// The child leaves the session, the environment and the output of its instance, as a backend of PostgreSQL does.
// It resets its lineage too.
func TestAProcessThatEscapesItsInstanceStillUsesTheVolume(t *testing.T) {
	n := openWithVolumes(t)
	s := n.onVolume(t, "db", "db", `cd "$PACELINE_VOLUMES"/data
env -i setsid prlimit --locks=unlimited sh -c 'echo $$ > pid; exec sleep 60' > /dev/null 2>&1 &
for k in $(seq 600); do [ -s pid ] && break; sleep 0.05; done; echo ready; exec sleep 60`)
	users := func() (list []string) {
		var err error
		withoutCapabilities(t, func() { list, err = n.VolumeUsers(t.Context(), "db", s.Mounts.Volumes) })
		must(t, err)
		return list
	}

	n.run(t, s)
	n.output(t, "db", "ready")
	var pid int
	text, _ := os.ReadFile(s.Mounts.Volumes[0].Dir + "/pid")
	_, err := fmt.Sscan(string(text), &pid)
	must(t, err)
	if got := users(); !slices.Equal(got, []string{"db"}) {
		t.Errorf("while the instance runs: %q", got)
	}

	_, err = n.Stop(t.Context(), "db", driver.StopSpec{Term: s.Term, Signal: "KILL", Timeout: time.Minute})
	must(t, err)
	if got := users(); !slices.Equal(got, []string{fmt.Sprintf("process %d", pid)}) {
		t.Errorf("after its end: %q", got)
	}

	must(t, syscall.Kill(pid, syscall.SIGKILL))
	drivertest.Eventually(t, "the volume is unused", func() bool { return len(users()) == 0 })
}
