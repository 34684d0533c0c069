package nshost

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// engineLimit is how long the engine of a host may take to start.
const engineLimit = 2 * time.Minute

var (
	//go:embed host.sh
	hostScript string
	//go:embed systemctl.sh
	systemctlScript string
)

// Hosts are three machines made of namespaces, each with a Docker engine of its own, and with Paceline installed.
// Nothing leads out of their network.
//
//	n1 (10.0.0.1) ─┐
//	n2 (10.0.0.2) ─┼─ switch (10.0.0.254), which they know as example.com
//	n3 (10.0.0.3) ─┘
type Hosts struct {
	*Switch
	// Dir has all that they write, and their logs. Scripts run in it.
	Dir string
	All []*Host

	env []string
}

// Host is one of the [Hosts].
type Host struct {
	Name, IP string

	hosts *Hosts
	first *harness.Process
}

// Check returns what this machine lacks for [Start], or nil.
func Check() error { return checkTools("dockerd", "docker", "curl", "nsenter", "setpriv", "ip") }

func checkTools(tools ...string) error {
	if os.Geteuid() != 0 {
		return errors.New("hosts of namespaces need root")
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("hosts of namespaces need %s", tool)
		}
	}
	return nil
}

// Start returns hosts whose engines respond. dir must be on a disk that overlayfs can write to. env is added
// to the variables of all scripts; NODE_FLAGS has further flags for the agent that `systemctl` starts.
func Start(ctx context.Context, dir, binary string, env ...string) (*Hosts, error) {
	h := &Hosts{Dir: dir, env: env}
	if err := h.start(ctx, binary); err != nil {
		return nil, errors.Join(err, h.Close())
	}
	return h, nil
}

func (h *Hosts) start(ctx context.Context, binary string) (err error) {
	if h.Switch, err = startSwitch(ctx, h.Dir, "10.0.0.254"); err != nil {
		return err
	}

	for k := 1; k <= 3; k++ {
		m := &Host{Name: fmt.Sprintf("n%d", k), IP: fmt.Sprintf("10.0.0.%d", k), hosts: h}
		h.All = append(h.All, m)
		if err := m.start(ctx, binary); err != nil {
			return err
		}
	}

	for _, m := range h.All {
		if err := m.awaitEngine(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (m *Host) awaitEngine(ctx context.Context) error {
	return m.first.Await(ctx, engineLimit, func() error {
		// The link is made after the host has its own /run. Before that, docker would reach the real machine's engine.
		_, err := m.Run(ctx, "test -L /usr/local/sbin/sudo && docker version")
		return err
	})
}

func (m *Host) start(ctx context.Context, binary string) (err error) {
	dir := filepath.Join(m.hosts.Dir, m.Name)
	cgroup := "/" + filepath.Base(m.hosts.Dir) + "/" + m.Name

	first := exec.Command("bash", "-c", hostScript, "host.sh", m.Name, dir, binary, cgroup, systemctlScript)
	first.Env = m.environment()
	first.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWUTS}
	if m.first, err = startTied(first, dir+"-engine.log"); err != nil {
		return err
	}

	return m.hosts.OnSwitch(ctx, fmt.Sprintf(`ip link add %[1]s type veth peer name eth0 netns %[2]d && ip link set %[1]s master br0 up
		nsenter -t %[2]d -n sh -c 'ip addr add %[3]s/24 dev eth0 && ip link set eth0 up'`, m.Name, m.first.Pid(), m.IP))
}

// startTied starts a command whose input ends when this process does, even by SIGKILL.
func startTied(cmd *exec.Cmd, log string) (*harness.Process, error) {
	if _, err := cmd.StdinPipe(); err != nil { // the command keeps it open until it has exited
		return nil, err
	}
	return harness.Start(cmd, log)
}

// Close ends all that runs on the hosts. It leaves Dir.
func (h *Hosts) Close() error {
	err := h.close()
	for _, m := range h.All {
		err = errors.Join(err, m.first.Kill())
	}
	removeCgroupTree(filepath.Base(h.Dir))
	return err
}

// removeCgroupTree removes what the engines have left of their containers.
func removeCgroupTree(name string) {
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

// InNetwork is [Switch.InNetwork] for the host's own network, with its loopback.
func (m *Host) InNetwork(open func() error) error { return inNetworkOf(m.first, open) }

// Path returns where this process finds a file of the host. An absolute link, such as /var/run, would lead out of it.
func (m *Host) Path(file string) string { return fmt.Sprintf("/proc/%d/root%s", m.first.Pid(), file) }

func (m *Host) environment() []string {
	return append([]string{
		"PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "HOME=" + filepath.Join(m.hosts.Dir, "home"),
		"NODE_LOG=" + filepath.Join(m.hosts.Dir, m.Name+".log"),
	}, m.hosts.env...)
}

// Run runs a script of bash on the host, and returns its standard output.
func (m *Host) Run(ctx context.Context, script string) (string, error) {
	cmd := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(m.first.Pid()), "-m", "-n", "-p", "-u",
		"bash", "-c", "set -eu -o pipefail\ncd \"$1\"; shift\n"+script, "bash", m.hosts.Dir)
	cmd.Env = m.environment()
	return output(cmd, m.Name+": "+script)
}

// output runs a command, and returns its standard output. Its error begins with what, and has both outputs.
func output(cmd *exec.Cmd, what string) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	cmd.WaitDelay = time.Second

	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s\n%w\n%s%s", what, err, out, &stderr)
	}
	return string(out), nil
}
