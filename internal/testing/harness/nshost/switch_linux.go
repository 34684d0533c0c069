package nshost

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pacelinehq/paceline/internal/testing/harness"
)

// Switch is a network namespace with the bridge br0, and with no route to anywhere else.
type Switch struct{ holder *harness.Process }

// startSwitch gives the bridge an address in a network of 256.
func startSwitch(ctx context.Context, dir, ip string) (*Switch, error) {
	cmd := exec.Command("cat")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	holder, err := startTied(cmd, filepath.Join(dir, "switch.log"))
	if err != nil {
		return nil, err
	}

	// Without an address of its own, the bridge would change it when a link goes.
	s := &Switch{holder: holder}
	err = s.OnSwitch(ctx, "ip link set lo up; ip link add br0 address 02:00:00:00:00:fe up type bridge; ip addr add "+ip+"/24 dev br0")
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

func (s *Switch) close() error {
	if s == nil {
		return nil
	}
	return s.holder.Kill()
}

// OnSwitch runs a script in the switch's network, where each machine's link has the machine's name.
func (s *Switch) OnSwitch(ctx context.Context, script string) error {
	out, err := exec.CommandContext(ctx, "nsenter", "-t", strconv.Itoa(s.holder.Pid()), "-n", "sh", "-ec", script).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return nil
}

// InNetwork calls open in the switch's network. The sockets that it opens stay there.
func (s *Switch) InNetwork(open func() error) error { return inNetworkOf(s.holder, open) }

func inNetworkOf(p *harness.Process, open func() error) error {
	namespace, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", p.Pid()))
	if err != nil {
		return err
	}
	defer namespace.Close() //nolint:errcheck // only read

	done := make(chan error)
	go func() {
		runtime.LockOSThread() // for good, so the thread ends with this goroutine
		err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET)
		if err == nil {
			err = open()
		}
		done <- err
	}()
	return <-done
}
