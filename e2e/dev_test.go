//go:build linux

package e2e_test

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"
)

// alone runs a shell script in a network namespace of its own, where all usual
// ports are free, with the binary on its path. Whatever it leaves behind ends.
func alone(t *testing.T, script string) string {
	t.Helper()
	inCI(t)
	needs(t, "unshare", "ip", "curl")
	bin, err := filepath.Abs(os.Getenv(binEnv))
	must(t, err)
	dir := t.TempDir()
	must(t, os.Symlink(bin, filepath.Join(dir, "paceline")))
	ctx, cancel := context.WithTimeout(t.Context(), 12*settleDeadline)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child", "bash", "-ec", "ip link set lo up\n"+script)
	cmd.Dir, cmd.Env = dir, append(environment(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid:    true,            // as the nodes of other tests: Linux shares CPU time by session
		Pdeathsig: syscall.SIGKILL, // a test binary that times out cancels nothing, and unshare ignores SIGTERM
	}
	cmd.WaitDelay = 5 * time.Second
	runtime.LockOSThread() // Pdeathsig comes when the thread ends
	defer runtime.UnlockOSThread()
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v:\n%s", err, out.String())
	}
	return out.String()
}

// within is a shell function that tries a command until it succeeds.
const within = `
until_ok() { for _ in $(seq 200); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }
`

// TestAgentExample runs the example of `paceline agent --help` as it is printed.
func TestAgentExample(t *testing.T) {
	t.Parallel()
	inCI(t)
	help, _ := paceline(t.Context(), "agent", "--help")
	example := regexp.MustCompile(`(?s)# three nodes on one machine.*?\n  done\n`).FindString(help)
	if example == "" {
		t.Fatalf("the example is gone:\n%s", help)
	}
	out := alone(t, within+example+`
whole() { [ "$(paceline node list -o json | grep -c '"state": *"ready"')" = 3 ]; }
until_ok whole
paceline cluster status`)
	for line := range strings.Lines(out) {
		for _, key := range []string{"time", "level", "msg", "node"} {
			if strings.Count(line, `"`+key+`":`) > 1 {
				t.Errorf("%s is there twice in %s", key, line)
			}
		}
	}
}

// TestReadmeSession runs the README's section "Deploy a program" as it is printed. The deploy and the REST calls
// of the section on Docker go to the same local cluster, which has the same ports.
func TestReadmeSession(t *testing.T) {
	full(t)
	raw, err := os.ReadFile("../README.md")
	must(t, err)
	block := func(with string) string {
		for _, m := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(raw), -1) {
			if strings.Contains(m[1], with) {
				return m[1]
			}
		}
		t.Fatalf("the README has no commands with %q", with)
		return ""
	}

	dev, _, _ := strings.Cut(block("paceline dev"), "  #")
	_, deployInContainer, _ := strings.Cut(block("compose exec"), " /paceline ")
	session := block("bin/paceline deploy") + "bin/paceline " + deployInContainer + block("/policies/busy")
	out := alone(t, within+`mkdir bin; cp -L paceline bin/
curl() { command curl --fail-with-body "$@"; }
`+dev+" &\nuntil_ok bin/paceline node get n3\nuntil_ok bin/paceline health --ready\n"+session)
	for _, part := range []string{`"instance"`, "v1 → v2", `"owner"`, `"session":"anna"`} {
		if !strings.Contains(out, part) {
			t.Errorf("%s is missing in\n%s", part, out)
		}
	}
}

func TestDevSavesBackupsToItsDirectory(t *testing.T) {
	t.Parallel()
	alone(t, within+`
paceline dev --nodes 1 --backup-dir vault & dev=$!
until_ok paceline cluster recovery-key recovery.key
paceline backup schedule set nightly --at '0 3 * * *' --dir "$PWD/vault"
paceline backup schedule run nightly
paceline backup verify "$(find vault -name '*.backup')" --recovery-key-file recovery.key
kill -INT $dev; wait $dev`)
}

// TestQuietDev starts and ends local clusters. They say nothing that sounds
// like trouble, and remember that their instances were told to end.
func TestQuietDev(t *testing.T) {
	full(t)
	out := alone(t, within+`
dev() { n=$((n+1)); paceline dev "$@" >out$n 2>>log & pid=$!; until_ok grep -q 'cluster ready' out$n; }
end() { kill -INT $pid; wait $pid || { cat log; exit 1; }; }
dev --nodes 1;           until_ok paceline health --ready; end
dev --data-dir data;     until_ok paceline health --ready
  dev --port-base 7800;  until_ok paceline health --ready -e 127.0.0.1:7800; end
  pid=$(jobs -p | head -1)
  paceline template create web --command @sample --check-http /healthz
  paceline group create web --template web --min 2 --max 2 --listen 8080 --wait
  until_ok curl -sf http://127.0.0.1:8080/whoami
  paceline group status web
end
if paceline dev --data-dir data --nodes 1; then exit 1; fi
dev --data-dir data;     until_ok paceline health --ready
  paceline instance list; end
echo "--- log"; cat log`)
	_, log, _ := strings.Cut(out, "--- log\n")
	if log != "" {
		t.Errorf("a quiet cluster logs:\n%s", log)
	}
	if !strings.Contains(out, "contains a cluster of 3 nodes") {
		t.Errorf("--nodes 1 with the data of three nodes is not explained:\n%s", out)
	}
	if strings.Contains(out, "cannot listen") {
		t.Errorf("nodes that share an address complain of each other:\n%s", out)
	}
	if strings.Contains(out, "failed") || !strings.Contains(out, "stopped") {
		t.Errorf("instances that were told to end do not count as stopped:\n%s", out)
	}
}

// TestDevInterruptedWhileStarting: Ctrl-C before the cluster is ready ends it with status 0 and no error.
func TestDevInterruptedWhileStarting(t *testing.T) {
	t.Parallel()
	out := alone(t, `
paceline dev --data-dir data & pid=$!
for _ in $(seq 6000); do [ -e data/cluster.key ] && break; sleep 0.005; done
kill -INT $pid
wait $pid`)
	if strings.Contains(out, "no leader") {
		t.Errorf("an interruption is reported as a failed election:\n%s", out)
	}
}

// TestUnknownVariable starts an agent with a misspelt setting.
func TestUnknownVariable(t *testing.T) {
	inCI(t)
	cmd := exec.CommandContext(t.Context(), os.Getenv(binEnv), "agent", "--bind", "nowhere")
	cmd.Env = append(environment(), "PACELINE_DATADIR=data", "PACELINE_INSTANCE=i1")
	b, _ := cmd.CombinedOutput() // it fails, for want of an address
	out := string(b)
	if !strings.Contains(out, "unknown environment variable PACELINE_DATADIR") || !strings.Contains(out, "did you mean PACELINE_DATA_DIR?") {
		t.Errorf("a misspelt setting is not reported:\n%s", out)
	}
	if strings.Contains(out, "PACELINE_INSTANCE") {
		t.Errorf("a variable of instances is reported:\n%s", out)
	}
}

// TestDevOutlivesItsNodes: the local cluster goes on when one of its nodes is
// removed, and when one leaves.
func TestDevOutlivesItsNodes(t *testing.T) {
	full(t)
	alone(t, within+`
paceline dev & dev=$!
until_ok paceline node get n3
paceline node remove n2 --force --wait
paceline node leave n3
kill -0 $dev
paceline template put web --command @sample
paceline group create web --template web --min 1 --max 1 --wait
kill $dev
wait $dev`)
}
