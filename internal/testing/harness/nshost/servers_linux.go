package nshost

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// Gateway is the address of the switch of [Servers]. It is their default route and their name server, and forwards nothing.
const Gateway = "203.0.113.254"

// bootLimit is how long a server may take to boot, or to shut down.
const bootLimit = 5 * time.Minute

// The packages that a new server has, and those that apt-get can install on it.
var (
	installed   = []string{"openssh-server", "dbus", "systemd-sysv", "iproute2", "procps", "sudo", "ca-certificates", "curl"}
	installable = []string{"docker.io", "apparmor", "python3", "nftables", "wireguard-tools", "wireguard-go"}
)

//go:embed server.sh
var serverScript string

// Servers are rented machines: an empty Debian 12 each, with its real systemd and sshd, and only a public address.
// Nothing leads out of their network.
type Servers struct {
	*Switch

	dir, root, archive string

	mu  sync.Mutex
	all []*Server
}

// Server is one of the [Servers]. Its journal is in the file NAME.log of their directory.
type Server struct {
	Name, IP string

	servers *Servers
	number  int
	first   *harness.Process
	systemd int // its process ID on the real machine
}

// CheckServers returns what this machine lacks for [StartServers], or nil.
func CheckServers() error {
	return checkTools("debootstrap", "systemd-nspawn", "apt-get", "flock", "unshare", "nsenter", "ip")
}

// StartServers returns a switch without servers. dir must be on a disk that overlayfs can write to.
// The first call on a machine downloads Debian.
func StartServers(ctx context.Context, dir string) (s *Servers, err error) {
	s = &Servers{dir: dir}
	if s.root, err = cached(ctx, "debian-root.sh", "bookworm", installed); err != nil {
		return nil, err
	}
	if s.archive, err = cached(ctx, "debian-archive.sh", s.root, installable); err != nil {
		return nil, err
	}

	s.Switch, err = startSwitch(ctx, dir, Gateway)
	return s, err
}

// cached returns the path that a script in tools prints.
func cached(ctx context.Context, script, subject string, packages []string) (string, error) {
	repository, err := harness.RepositoryRoot()
	if err != nil {
		return "", err
	}

	cmd := exec.CommandContext(ctx, filepath.Join(repository, "tools", script), append([]string{subject}, packages...)...)
	out, err := output(cmd, script)
	return strings.TrimSpace(out), err
}

// Add boots a new server with the next address, from 203.0.113.1 on.
func (s *Servers) Add(ctx context.Context, name string) (*Server, error) {
	s.mu.Lock()
	number := len(s.all) + 1
	m := &Server{Name: name, IP: fmt.Sprintf("203.0.113.%d", number), servers: s, number: number}
	s.all = append(s.all, m)
	s.mu.Unlock()

	return m, m.Boot(ctx)
}

// Close ends all servers. It leaves their directory.
func (s *Servers) Close() error {
	err := s.close()
	for _, m := range s.all {
		err = errors.Join(err, m.first.Kill())
	}
	removeCgroupTree(filepath.Base(s.dir))
	return err
}

// Boot starts a server that is off, in a new network namespace. It returns when sshd runs, and other units may be later.
func (m *Server) Boot(ctx context.Context) (err error) {
	s := m.servers
	dir, cgroup := filepath.Join(s.dir, m.Name), filepath.Join(filepath.Base(s.dir), m.Name)

	first := exec.Command("bash", "-c", serverScript, "server.sh", m.Name, m.IP, Gateway, dir, s.root, s.archive, cgroup)
	first.Env = serverEnvironment
	first.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	if m.first, err = startTied(first, dir+".log"); err != nil {
		return err
	}

	const connect = "ip link add %s master br0 up type veth peer name eth0 address 02:00:00:00:00:%02x netns %d"
	if err := s.OnSwitch(ctx, fmt.Sprintf(connect, m.Name, m.number, m.first.Pid())); err != nil {
		return err
	}

	return m.first.Await(ctx, bootLimit, func() error {
		if m.systemd = findProgram(m.first.Pid(), "systemd"); m.systemd == 0 {
			return errors.New(m.Name + " has no systemd")
		}
		_, err := m.Run(ctx, "systemctl is-active ssh; ip route get "+Gateway)
		return err
	})
}

// findProgram returns the nearest descendant of a process that has a name, or 0.
func findProgram(ancestor int, name string) int {
	for pids := childrenOf(ancestor); len(pids) > 0; pids = append(pids[1:], childrenOf(pids[0])...) {
		if programName(pids[0]) == name {
			return pids[0]
		}
	}
	return 0
}

// PowerOff disconnects the server and kills its programs, so that no peer sees a connection close.
// The page cache survives, so this cannot show a missing fsync.
func (m *Server) PowerOff(ctx context.Context) error {
	if err := m.servers.OnSwitch(ctx, fmt.Sprintf("if ip link show %[1]s; then ip link delete %[1]s; fi", m.Name)); err != nil {
		return err
	}
	return m.first.Kill()
}

// Reboot lets systemd stop all units, and boots the server again.
func (m *Server) Reboot(ctx context.Context) error {
	if _, err := m.Run(ctx, "systemctl --no-block poweroff"); err != nil {
		return err
	}
	if err := m.first.Wait(bootLimit); err != nil {
		return err
	}

	// The kernel frees a namespace's links later, and the next one needs this name.
	if err := harness.Poll(ctx, bootLimit, time.Second, func() error { return m.PowerOff(ctx) }); err != nil {
		return err
	}
	return m.Boot(ctx)
}

// Path returns where this process finds a file of a running server. An absolute link would lead out of it.
func (m *Server) Path(file string) string { return fmt.Sprintf("/proc/%d/root%s", m.systemd, file) }

var serverEnvironment = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=/root"}

// Run runs a script of bash as root in /root, as at the server's console, and returns its standard output.
func (m *Server) Run(ctx context.Context, script string) (string, error) {
	if !m.first.Running() {
		return "", errors.New(m.Name + " is off") // and its process ID may be another program's
	}

	cmd := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(m.systemd), "--mount", "--uts", "--ipc", "--net", "--pid", "--root",
		"bash", "-c", "set -eu -o pipefail\ncd\n"+script)
	cmd.Env = serverEnvironment
	return output(cmd, m.Name+": "+script)
}

// Upload copies a file of this machine to the server. It replaces a program that runs.
func (m *Server) Upload(from, to string, mode os.FileMode) error {
	_, err := output(exec.Command("install", "-D", "-m", fmt.Sprintf("%o", mode), from, m.Path(to)), "the upload of "+from)
	return err
}
