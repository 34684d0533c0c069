//go:build linux

package docker_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// withContainer returns a node whose engine has the container "a". It is this process, at an address on the bridge lo.
func withContainer(t *testing.T, address, info string, isRunning bool) *node {
	return withContainerOf(t, os.Getpid(), "runc", address, info, isRunning)
}

func withContainerOf(t *testing.T, pid int, runtime, address, info string, isRunning bool) *node {
	n := openAt(t, standIn(t, oldestAPI, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/info":
			_, _ = io.WriteString(w, info)
		case r.URL.Path == "/networks/bridge":
			_, _ = io.WriteString(w, `{"Driver":"bridge","IPAM":{"Config":[{"Subnet":"127.0.0.0/8"}]},"Options":{"com.docker.network.bridge.name":"lo"}}`)
		case strings.HasSuffix(r.URL.Path, "-a/json"):
			_, _ = fmt.Fprintf(w, `{"State":{"Running":%t},"HostConfig":{"NetworkMode":"bridge","Runtime":%q},"NetworkSettings":{"Networks":{"bridge":{"IPAddress":%q}}}}`,
				isRunning, runtime, address)
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))

	record := filepath.Join(n.cfg.Dir, "a")
	must(t, os.WriteFile(record, fmt.Appendf(nil, `{"ID":"a","PID":%d}`, pid), 0o600))
	n.cfg.Networks = nil
	n.reopen(t)
	return n
}

func listenAt(t *testing.T, address string) (port int) {
	l, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l.Addr().(*net.TCPAddr).Port
}

func TestOnlyAContainersOwnAddressIsDialled(t *testing.T) {
	port := listenAt(t, "127.0.0.1:0")

	for _, c := range []struct {
		address, info string
		isRunning     bool
		says          string
	}{
		{"", `{}`, true, "has no address"},
		{"0.0.0.0", `{}`, true, "has no address"},
		{"127.0.0.1", `{}`, true, "has no address"},
		{"127.0.0.1", `{"SecurityOptions":["name=rootless"]}`, true, "is rootless"},
		{"127.0.0.1", `{}`, false, "has exited"},
	} {
		conn, err := withContainer(t, c.address, c.info, c.isRunning).DialInstance(t.Context(), "a", port)
		if err == nil {
			_ = conn.Close()
		}
		if err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestLoopbackPortsAreNotListed(t *testing.T) {
	private, open := listenAt(t, "127.0.0.1:0"), listenAt(t, ":0")

	ports, err := withContainer(t, "192.0.2.1", `{}`, true).ListeningPorts(t.Context(), "a") // it connects to nothing
	if err != nil || slices.Contains(ports, private) || !slices.Contains(ports, open) {
		t.Errorf("got %v, %v; want %d and not %d", ports, err, open, private)
	}
}

// Host names trust an empty list, so a runtime with its own kernel must not return one.
func TestAnEmptyListNeedsARuntimeThatShowsSockets(t *testing.T) {
	silent := exec.CommandContext(t.Context(), "sleep", "600")
	silent.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET}
	if err := silent.Start(); err != nil {
		t.Skipf("needs a network namespace: %v", err)
	}
	t.Cleanup(func() { _ = silent.Wait() }) // the context has killed it
	listenAt(t, ":0")

	for _, c := range []struct {
		runtime   string
		pid       int
		isRefused bool
	}{
		{"runc", silent.Process.Pid, false},
		{"io.containerd.runc.v2", silent.Process.Pid, false},
		{"runsc", silent.Process.Pid, true},
		{"io.containerd.kata.v2", silent.Process.Pid, true},
		{"kata-qemu-nvidia-gpu", silent.Process.Pid, true},
		{"unknown", os.Getpid(), false},
	} {
		_, err := withContainerOf(t, c.pid, c.runtime, "192.0.2.1", `{}`, true).ListeningPorts(t.Context(), "a") // it connects to nothing
		if (err != nil) != c.isRefused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
