//go:build linux

package e2e_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// TestMachines orders machines from the example provisioner. The same ones serve after their node's death.
func TestMachines(t *testing.T) {
	full(t)
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	outputOf(t, "go", "build", "-o", at("provisioner"), "../examples/provisioner")
	outputOf(t, os.Getenv(binEnv), "keygen", at("key"))
	must(t, os.WriteFile(at("sample"), []byte("#!/bin/sh\nexec "+os.Getenv(binEnv)+" sample\n"), 0o700))
	provisioner := exec.Command(at("provisioner"), "-socket", at("socket"), "-key-file", at("key"), "-images", dir, "-security-groups", "web")
	must(t, provisioner.Start())
	t.Cleanup(func() { _ = provisioner.Process.Signal(syscall.SIGTERM); _ = provisioner.Wait() })
	f := running(t, 3, "--webhook-url", "unix://"+at("socket"), "--webhook-key-file", at("key"))
	f.cli("template", "create", "web", "--driver", "webhook", "--image", "sample", "--instance-type", "large", "--security-group", "web", "--cpu", "512", "--check-http", "/healthz")
	f.cli("group", "create", "web", "--template", "web", "--min", "3", "--max", "4")
	f.converged("web")
	before, leader := f.ids("web"), f.leader()
	rest := f.others(leader)
	leader.kill()
	f.leader()
	f.cli("node", "drain", rest[0].name)
	eventually(t, settleDeadline, "one node has all machines", func() error {
		for _, i := range f.active("web") {
			if i.Node != rest[1].name {
				return fmt.Errorf("%s is on %s", i.ID, i.Node)
			}
		}
		return nil
	})
	f.converged("web")
	if after := f.ids("web"); !slices.Equal(before, after) {
		t.Errorf("the machines were %v, and are %v", before, after)
	}
	if out := f.cli("instance", "list") + f.cli("instance", "logs", before[0]); !strings.Contains(out, "(public 127.0.0.1)") || !strings.Contains(out, "sample: instance") {
		t.Error(out)
	}
	f.cli("group", "delete", "web", "--wait")
	if out, err := exec.Command("pgrep", "-P", fmt.Sprint(provisioner.Process.Pid)).Output(); err == nil {
		t.Errorf("machines are left: %s", out)
	}
}

// TestContainers runs an image of nothing but our binary, through a crash of its node, and then archives of it.
func TestContainers(t *testing.T) {
	full(t)
	needsEngine(t)
	name, bin := fmt.Sprintf("paceline-e2e-%d", os.Getpid()), os.Getenv(binEnv)
	outputOf(t, "sh", "-c", `tar -C "$0" -c "$1" | docker import - "$2"`, filepath.Dir(bin), filepath.Base(bin), name)
	t.Cleanup(func() {
		harness.RemoveImage(t, name)
		harness.RemoveContainers(t, "label="+name+"-saved")
		outputOf(t, "sh", "-c", `docker images -q -f label=$0 | xargs -r docker rmi -f`, name+"-saved")
	})
	f := running(t, 1, "--docker", "--docker-allow-image", name, "--allow-artifacts")
	if out, code := paceline(t.Context(), "template", "create", "web", "--image", "other", "--endpoint", f.nodes[0].api()); code == 0 || !strings.Contains(out, "--docker-allow-image other") {
		t.Errorf("an image that is not allowed: %s", out)
	}
	if out := f.cli("template", "create", "web", "--image", name, "--command", "/"+filepath.Base(bin), "--arg", "sample", "--check-http", "/healthz"); !strings.Contains(out, name+":latest@sha256:") {
		t.Errorf("no digest: %s", out)
	}
	f.cli("group", "create", "web", "--template", "web", "--min", "2", "--max", "4")
	f.converged("web")
	before := f.ids("web")
	f.nodes[0].kill()
	f.nodes[0].start()
	f.whole()
	f.converged("web")
	if out := f.cli("instance", "logs", before[0]); !slices.Equal(before, f.ids("web")) || strings.Count(out, "sample: instance") != 1 {
		t.Errorf("the containers were %v, and are %v: %s", before, f.ids("web"), out)
	}
	runInContainers(t, f, "/"+filepath.Base(bin))
	f.cli("group", "delete", "web", "--wait")
	if out := outputOf(t, "docker", "ps", "-q", "-f", "ancestor="+name); out != "" {
		t.Errorf("containers are left: %s", out)
	}
	deployArchives(t, f, name+"-saved")
}

// runInContainers checks the output and the exit status of runs, and of a runFirst, in the image of group web.
func runInContainers(t *testing.T, f *fleet, program string) {
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"run", "web", "--", program, "run", "--help"}, 0, "Run a command once"},
		{[]string{"run", "web", "--", program, "--nonsense"}, 2, "unknown flag"},
		{[]string{"run", "web", "--", "/none"}, 127, "No such file"},
		{[]string{"deploy", "web", "--run-first", program + " --nonsense"}, 1, "unknown flag"},
		{[]string{"deploy", "web", "--run-first", program + " run --help", "--bake", "100ms"}, 0, "Run a command once"},
	} {
		if out, code := paceline(t.Context(), append([]string{"--endpoint", f.nodes[0].api()}, c.args...)...); code != c.code || !strings.Contains(out, c.says) {
			t.Errorf("%v: exit code %d, want %d and %q: %s", c.args, code, c.code, c.says, out)
		}
	}
}

// deployArchives deploys two archives of `docker save` whose images the engine does not have, and then a version that never listens.
func deployArchives(t *testing.T, f *fleet, name string) {
	bin, archive := os.Getenv(binEnv), filepath.Join(t.TempDir(), "image.tar")
	for _, version := range []string{"first-archive", "second-archive"} {
		outputOf(t, "sh", "-ec", `tar -C "$0" -c "$1" | docker import -c "ENTRYPOINT [\"/$1\", \"sample\"]" -c "ENV SAMPLE_GREETING=$3" -c "LABEL $2=1" - $2
			docker save -o "$4" $2; docker rmi $2`, filepath.Dir(bin), filepath.Base(bin), name, version, archive)
		t.Log(f.cli("deploy", "saved", archive, "--route", "--bake", "1s"))
		f.converged("saved")
		if out := f.cli("instance", "logs", f.ids("saved")[0]); !strings.Contains(out, version) {
			t.Errorf("want %s: %s", version, out)
		}
	}
	f.cli("deploy", "saved", "--env", "SAMPLE_FAULT=deaf", "--detach")
	eventually(t, settleDeadline, "the tcp check fails", func() error {
		if !slices.ContainsFunc(f.active("saved"), func(i fsm.Instance) bool {
			return strings.Contains(i.Reason, "closed immediately") || strings.Contains(i.Reason, "refused")
		}) {
			return errors.New(f.cli("instance", "list"))
		}
		return nil
	})
	f.cli("group", "delete", "saved", "--wait")
}

func outputOf(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", program, err, out)
	}
	return string(out)
}
