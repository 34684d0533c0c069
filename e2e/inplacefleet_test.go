//go:build linux

package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/harness"
)

var unitFile = flag.String("unit", "", "run the nodes of TestUpgradeInPlace as copies of this systemd unit; only for a machine that is thrown away")

// webHost and stickyHost are those of the two services of an installation.
const webHost, stickyHost = "web.test", "sticky.test"

// installation is a fleet whose nodes have binaries and configuration files of their own.
type installation struct {
	*fleet
	t *testing.T
	// files is readable for all users.
	files string
}

// upgraded is what `paceline upgrade -o json` prints.
type upgraded struct {
	Upgraded         bool
	PID, PreviousPID int
}

// install starts nodes of the binary under test.
func install(t *testing.T, nodes int, flags ...string) *installation {
	t.Helper()
	return installBinary(t, nodes, os.Getenv(binEnv), flags...)
}

func installBinary(t *testing.T, nodes int, binary string, flags ...string) *installation {
	t.Helper()
	f := newFleet(t, nodes, flags...)
	s := &installation{fleet: f, t: t, files: filepath.Join(f.dir, "files")}
	if *unitFile != "" {
		s.files = "/opt/paceline"
	}

	self, err := os.Executable()
	must(t, err)
	s.copyFile("programs/"+streamServer, self)
	s.write("programs/postgres", postgresScript)

	for _, n := range f.nodes {
		n.binary = s.copyFile(n.name+"/paceline", binary)
		n.flags = []string{
			"--config", s.write(n.name+"/agent.yaml", "{}"), "--allow", s.files + "/programs/", "--allow", "/bin/sh",
			"--internal-addr", n.ip, "--https-addr", s.https(n), "--dns-addr", "on", "--profile", "wan",
		}
		s.start(n)
	}
	for _, n := range f.nodes {
		eventually(t, 2*settleDeadline, n.name+" is ready", n.ready)
	}
	return s
}

func (n *node) controlSocket() string { return filepath.Join(n.dir, "upgrade.sock") }

func (s *installation) https(n *node) string { return n.ip + ":7443" }

func (s *installation) read(path string) string {
	s.t.Helper()
	content, err := os.ReadFile(path)
	must(s.t, err)
	return string(content)
}

// write replaces a file as install(1) does, and returns its path. Another process
// writes it, because a child that a parallel test forks would keep it busy.
func (s *installation) write(name, content string) string {
	s.t.Helper()
	path := filepath.Join(s.files, name)
	cmd := exec.Command("install", "-D", "/dev/stdin", path)
	cmd.Stdin = strings.NewReader(content)
	must(s.t, cmd.Run())
	return path
}

// copyFile is write for a large file. Copying a binary in this process's memory can pause all its clients for over a
// second, which is as long as a retiring proxy waits after its GOAWAY.
func (s *installation) copyFile(name, source string) string {
	s.t.Helper()
	path := filepath.Join(s.files, name)
	must(s.t, exec.Command("install", "-D", source, path+".new").Run()) // source may be path itself
	must(s.t, os.Rename(path+".new", path))
	return path
}

func (s *installation) start(n *node) {
	if *unitFile == "" {
		n.start()
		group := n.process.Pid()
		s.t.Cleanup(func() { _ = syscall.Kill(-group, syscall.SIGKILL) }) // the successors too
		return
	}

	n.dir = "/var/lib/paceline/" + n.name
	unit := fmt.Sprintf("%s\n[Service]\nEnvironment=%s\nExecStart=\nExecStart=%s %s\n",
		s.read(*unitFile), harness.AllowUnconfined, n.binary, strings.Join(n.args(), " "))
	must(s.t, os.WriteFile("/etc/systemd/system/paceline-"+n.name+".service", []byte(unit), 0o644))
	s.systemctl(n, "start")
	must(s.t, n.connect())
}

func (s *installation) systemctl(n *node, args ...string) string {
	s.t.Helper()
	out, err := exec.Command("systemctl", append(args, "paceline-"+n.name)...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("systemctl %s: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// run runs a command of the CLI at the first node.
func (s *installation) run(args ...string) string {
	s.t.Helper()
	out, code := paceline(s.t.Context(), append([]string{"--endpoint", s.nodes[0].api()}, args...)...)
	if code != 0 {
		s.t.Fatalf("paceline %s: exit code %d: %s", args, code, out)
	}
	return out
}

// deploy applies a group of stream servers, or of something else, and waits for its instances.
func (s *installation) deploy(name, template string, size int, service string) {
	s.t.Helper()
	file := s.write(name+".yaml", fmt.Sprintf(`
{kind: template, name: %[1]s, %[2]s}
---
{kind: group, name: %[1]s, template: %[1]s, minSize: %[3]d, maxSize: %[3]d, update: {bake: 1s}, service: {%[4]s}}
`, name, template, size, service))
	s.run("apply", "-f", file)

	eventually(s.t, 4*settleDeadline, "the instances of "+name, func() error {
		if got := len(s.instances(name)); got != size {
			return fmt.Errorf("%d serve", got)
		}
		return nil
	})
}

func (s *installation) streamTemplate() string {
	return "command: " + s.files + "/programs/" + streamServer + ", healthCheck: {type: tcp, timeout: 10s, grace: 5m}"
}

// instances returns those of a group that serve.
func (s *installation) instances(group string) (serving []fsm.Instance) {
	s.t.Helper()
	var list struct{ Items []fsm.Instance }
	must(s.t, json.Unmarshal([]byte(s.run("api", "GET", "/v1/instances")), &list))
	for _, i := range list.Items {
		if i.Group == group && i.Serves() {
			serving = append(serving, i)
		}
	}
	return serving
}

// command runs `paceline upgrade` for a node.
func (s *installation) command(n *node, flags ...string) (out string, code int) {
	if *unitFile == "" {
		flags = append([]string{"--unsupervised"}, flags...)
	}
	return paceline(s.t.Context(), append([]string{"upgrade", "--data-dir", n.dir}, flags...)...)
}

// upgrade installs a new copy of the binary, and switches a node to it.
func (s *installation) upgrade(n *node, flags ...string) (result upgraded) {
	s.t.Helper()
	s.reinstall(n)
	began := time.Now()
	out, code := s.command(n, append(flags, "-o", "json")...)
	_, encoded, _ := strings.Cut(out, "{")
	if code != 0 || json.Unmarshal([]byte("{"+encoded), &result) != nil || !result.Upgraded || result.PID == result.PreviousPID {
		s.t.Fatalf("the upgrade of %s: exit code %d: %s", n.name, code, out)
	}
	s.t.Logf("the upgrade of %s took %s", n.name, time.Since(began).Round(time.Millisecond))

	if running, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", result.PID)); running != n.binary {
		s.t.Fatalf("%s runs %q, want %s", n.name, running, n.binary)
	}
	return result
}

func (s *installation) reinstall(n *node) {
	s.t.Helper()
	s.copyFile(n.name+"/paceline", os.Getenv(binEnv))
}

// refuses expects an upgrade to fail with an exit code and a text.
func (s *installation) refuses(n *node, wantCode int, want string, flags ...string) {
	s.t.Helper()
	if out, code := s.command(n, flags...); code != wantCode || !strings.Contains(out, want) {
		s.t.Fatalf("got exit code %d, want %d with %q: %s", code, wantCode, want, out)
	}
}

// httpClient returns one that trusts any certificate. With h2 it speaks only HTTP/2.
func (s *installation) httpClient(keepAlive, h2 bool) *http.Client {
	transport := &http.Transport{
		DisableKeepAlives: !keepAlive, TLSClientConfig: &tls.Config{ServerName: webHost, InsecureSkipVerify: true}, Protocols: new(http.Protocols),
	}
	transport.Protocols.SetHTTP1(!h2)
	transport.Protocols.SetHTTP2(h2)
	s.t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// resolve looks the group web up at a node's DNS server.
func resolve(ctx context.Context, n *node) error {
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, n.dns())
	}}
	_, err := resolver.LookupIP(ctx, "ip4", "web.paceline.")
	return err
}

func (s *installation) awaitExit(pid int) {
	s.t.Helper()
	eventually(s.t, 2*settleDeadline, fmt.Sprint("the exit of process ", pid), func() error {
		if _, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err == nil {
			return errors.New("it runs")
		}
		return nil
	})
}
