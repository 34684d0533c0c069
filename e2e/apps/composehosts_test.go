//go:build linux

package apps_test

import (
	"context"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// imageCache keeps the unpacked packages of the images between runs.
const imageCache = "/var/cache/paceline-tests/images"

// scriptPatience bounds a script on a host, such as an apply that waits for several servers in turn.
const scriptPatience = 4 * patience

// hosts are three machines made of namespaces, each with a Docker engine of its own. Nothing leads out of their network.
//
//	n1 (10.0.0.1) ─┐
//	n2 (10.0.0.2) ─┼─ switch (10.0.0.254), where the test's own servers listen
//	n3 (10.0.0.3) ─┘
type hosts struct {
	ctx       context.Context
	dir       string
	testdata  string
	switchPID int
	all       []*host
	images    []string // that all engines have
}

type host struct {
	hosts    *hosts
	name, ip string
	pid      int
}

func startHosts(ctx context.Context, t *testing.T) *hosts {
	if os.Geteuid() != 0 {
		t.Skip("hosts of namespaces need root")
	}
	for _, tool := range []string{"dockerd", "docker-compose", "apt-get", "nsenter", "setpriv", "ip"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("needs %s", tool)
		}
	}

	dir, err := os.MkdirTemp("/var/tmp", "paceline-compose-")
	must(t, err)
	must(t, os.Chmod(dir, 0o755)) // the nodes read a certificate there
	testdata, err := filepath.Abs("testdata")
	must(t, err)
	h := &hosts{ctx: ctx, dir: dir, testdata: testdata}

	cgroup := filepath.Base(dir)
	t.Cleanup(func() { removeCgroups(cgroup) })
	processes := harness.NewClusterIn(t, dir)
	processes.LogLines = 60
	binary, err := harness.Binary(dir)
	must(t, err)

	holder := exec.Command("sleep", "7200")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	h.switchPID = processes.Start("switch", holder).Pid()
	h.onSwitch(t, "ip link add br0 type bridge && ip addr add 10.0.0.254/24 dev br0 && ip link set br0 up")

	for k := 1; k <= 3; k++ {
		m := &host{hosts: h, name: fmt.Sprintf("n%d", k), ip: fmt.Sprintf("10.0.0.%d", k)}
		first := exec.Command("bash", filepath.Join(testdata, "host.sh"), m.name, filepath.Join(dir, m.name), binary, "/"+cgroup+"/"+m.name)
		first.Env = m.environment()
		first.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
		m.pid = processes.Start(m.name+"-engine", first).Pid()
		h.all = append(h.all, m)

		h.onSwitch(t, fmt.Sprintf(`ip link add %[1]s type veth peer name eth0 netns %[2]d && ip link set %[1]s master br0 up
			nsenter -t %[2]d -n sh -c 'ip addr add %[3]s/24 dev eth0 && ip link set eth0 up'`, m.name, m.pid, m.ip))
	}

	for _, m := range h.all {
		must(t, poll(ctx, patience, func() error {
			// The link is made after the host has its own /run. Before that, docker would reach the real machine's engine.
			_, err := m.try("test -L /usr/local/sbin/sudo && docker version")
			return err
		}))
	}
	return h
}

// removeCgroups removes what the engines have left of their containers.
func removeCgroups(name string) {
	v1, _ := filepath.Glob("/sys/fs/cgroup/*/" + name) // the pattern is valid
	for _, root := range append(v1, "/sys/fs/cgroup/"+name) {
		var dirs []string
		_ = filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			if err == nil && entry.IsDir() {
				dirs = append(dirs, path)
			}
			return nil
		})
		for _, dir := range slices.Backward(dirs) {
			_ = os.Remove(dir)
		}
	}
}

func (h *hosts) onSwitch(t *testing.T, script string) {
	t.Helper()
	out, err := exec.CommandContext(h.ctx, "nsenter", "-t", strconv.Itoa(h.switchPID), "-n", "sh", "-ec", script).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// listen opens a port on the switch, which the hosts know as example.com.
func (h *hosts) listen(t *testing.T) net.Listener {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", h.switchPID))
	must(t, err)
	defer func() { _ = namespace.Close() }()

	var listener net.Listener
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for good, so the thread ends with this goroutine
		err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			listener, err = net.Listen("tcp", "10.0.0.254:0")
		}
		done <- err
	}()
	must(t, <-done)
	return listener
}

// workstation is the host on which the user types.
func (h *hosts) workstation() *host { return h.all[0] }

// needImages builds images of testdata/images on the workstation, as official/NAME, and copies them to the other hosts.
func (h *hosts) needImages(t *testing.T, names ...string) {
	t.Helper()
	names = slices.DeleteFunc(append([]string{"base"}, names...), func(name string) bool { return slices.Contains(h.images, name) })
	if len(names) == 0 {
		return
	}

	unpack := exec.CommandContext(h.ctx, filepath.Join(h.testdata, "images", "unpack.sh"), append([]string{imageCache}, names...)...)
	if out, err := unpack.CombinedOutput(); err != nil {
		t.Skipf("cannot fetch Debian's packages: %v\n%s", err, out)
	}

	h.workstation().run(t, fmt.Sprintf(`for name in %s; do
			tar -c -C %s/images/$name . -C %s --transform "s/^$name.tar/root.tar/" $name.tar | docker build -q -t official/$name -
		done
		docker save -o images.tar official/%s`, strings.Join(names, " "), h.testdata, imageCache, strings.Join(names, " official/")))
	for _, m := range h.all[1:] {
		m.run(t, "docker load -q -i images.tar")
	}
	h.images = append(h.images, names...)
}

func (m *host) environment() []string {
	return []string{
		"PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=" + filepath.Join(m.hosts.dir, "home"),
		"NODE_LOG=" + filepath.Join(m.hosts.dir, m.name+".log"), "SSL_CERT_FILE=" + filepath.Join(m.hosts.dir, "servers.pem"),
	}
}

// try runs a script in the test's directory, and returns its standard output.
func (m *host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(m.hosts.ctx, scriptPatience)
	defer cancel()

	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(m.pid), "-m", "-n", "-p", "-u",
		"bash", "-c", "set -eu -o pipefail\ncd "+m.hosts.dir+"\n"+script)
	cmd.Env = m.environment()
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %s\n%w\n%s%s", m.name, script, err, out, &stderr)
	}
	return string(out), nil
}

func (m *host) run(t *testing.T, script string) string {
	t.Helper()
	out, err := m.try(script)
	must(t, err)
	return out
}
