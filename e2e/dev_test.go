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

	"github.com/pacelinehq/paceline/internal/sys/filetree"
	"github.com/pacelinehq/paceline/internal/testing/tier"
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
	cmd.Dir, cmd.Env = dir, append(environment(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir, "TMPDIR="+ownTempDir(t))
	cmd.Env = append(cmd.Env, "XDG_CONFIG_HOME=") // local tokens are saved there by port, and all scripts have the same ports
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

// ownTempDir returns a replacement for /tmp, in which a dev finds no leftovers of other tests, and leaves none for them.
func ownTempDir(t *testing.T) string {
	dir, err := os.MkdirTemp("", "e2e-") // other users cannot enter a t.TempDir
	must(t, err)
	t.Cleanup(func() { must(t, filetree.Remove(dir)) })
	must(t, os.Chmod(dir, 0o777|os.ModeSticky))
	return dir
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

// TestReadmeSession runs the README's session up to the kill on a local cluster, which has the same ports and needs no Docker.
// TestCompose runs all of it.
func TestReadmeSession(t *testing.T) {
	full(t)
	script := `docker() { if [ $2 = up ]; then command paceline dev --nodes 3 & else shift 5; command paceline "$@"; fi; }` + "\n"
	var shown []string
	for _, block := range pageBlock.FindAllStringSubmatch(readmeSession(t), -1) {
		if strings.Contains(block[1], "compose kill") {
			break
		}
		script += block[1]
		shown = append(shown, block[2])
	}

	out := alone(t, script)
	if strings.Contains(out, `"status":4`) {
		t.Errorf("the API refused a request:\n%s", out)
	}
	if want := strings.Join(shown, "…"); !strings.Contains(want, `"count":1`) || !showsOutput(want, out) {
		t.Errorf("the README shows\n%s\nbut the output is\n%s", want, out)
	}
}

// TestReadmeSessionOfTheCart runs the handler and the commands of the README's cart, in their order.
// A function does what its reader does while `dev` runs. One node and a login stand in for `cluster create`.
func TestReadmeSessionOfTheCart(t *testing.T) {
	full(t)
	tier.RequireProgram(t, python)
	blocks := strings.Split(readmeSection(t, "Keep state without a database"), "```")
	handler := strings.TrimPrefix(blocks[1], "python\n")
	commands := strings.TrimPrefix(blocks[3], "sh\n") + strings.TrimPrefix(blocks[5], "sh\n")
	request := captures("`(curl .*?)`", blocks[4])[0]

	out := alone(t, within+`
ip address add 10.0.0.1/32 dev lo
paceline() {
  case $1 in
  dev)
    cat >handler.py <<'END'
`+handler+`END
    env paceline "$@" >../dev.log 2>&1 &
    until_ok curl -f localhost:7780/carts/anna
    `+request+`
    kill -INT $!; wait $! ;;
  deploy)
    HOME=$HOME/node env paceline agent --data-dir ~/data --advertise 10.0.0.1 --http-addr :80 --allow-artifacts --allow-unconfined >../node.log 2>&1 &
    until_ok env paceline health --ready
    PACELINE_DATA_DIR=~/data env paceline token create anna --role admin | grep -o 'pl_[^ ]*' | env paceline login https://10.0.0.1:7700
    env paceline "$@" ;;
  *) env paceline "$@" ;;
  esac
}
`+commands+strings.Replace(request, "localhost:7780", "10.0.0.1", 1))
	if !strings.HasSuffix(out, `["tea"]`) || strings.Count(out, `["tea"]`) != 2 {
		t.Errorf("the output is\n%s", out)
	}
}

// TestCommandsBesideDevNameTheirCluster deletes a secret that dev and the cluster of the login both have.
func TestCommandsBesideDevNameTheirCluster(t *testing.T) {
	t.Parallel()
	alone(t, within+`
paceline agent --data-dir data --port-base 7800 --open-api >node.log 2>&1 &
until_ok paceline health --ready -e 127.0.0.1:7800
mkdir config; export PACELINE_LOGIN_FILE=$PWD/config/login.json
echo '{"endpoints": ["http://127.0.0.1:7800"]}' >$PACELINE_LOGIN_FILE; chmod 600 $PACELINE_LOGIN_FILE
echo production | paceline secret set key
paceline dev --nodes 1 >dev.log 2>&1 & dev=$!
until_ok grep -q 'cluster ready' dev.log
echo dev | paceline secret set key -e 127.0.0.1:7700

TMPDIR=$PWD/config paceline secret delete key 2>&1 | grep 'for dev, add --endpoint 127.0.0.1:7700'
paceline secret delete key --endpoint 127.0.0.1:7700
paceline secret list 2>note | grep key
grep 'using the cluster at http://127.0.0.1:7800' note

kill -INT $dev; wait $dev
paceline secret delete key`)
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
paceline template create web --command @sample
paceline group create web --template web --min 1 --max 1 --wait
kill $dev
wait $dev`)
}
