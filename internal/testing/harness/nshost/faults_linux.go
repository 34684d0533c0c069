package nshost

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Cut disconnects the host from the switch. Its programs keep running.
func (m *Host) Cut(ctx context.Context) error {
	return m.hosts.OnSwitch(ctx, "ip link set "+m.Name+" down")
}

// Reconnect undoes [Host.Cut].
func (m *Host) Reconnect(ctx context.Context) error {
	return m.hosts.OnSwitch(ctx, "ip link set "+m.Name+" up")
}

// Freeze stops all programs of the host. Its kernel still accepts connections and acknowledges data.
func (m *Host) Freeze(context.Context) error { return m.signalPrograms(syscall.SIGSTOP) }

// Thaw undoes [Host.Freeze].
func (m *Host) Thaw(context.Context) error { return m.signalPrograms(syscall.SIGCONT) }

// PowerOff disconnects the host and kills its programs, so that no peer sees a connection close.
// The page cache survives, so this cannot show a missing fsync.
func (m *Host) PowerOff(ctx context.Context) error {
	if err := m.Cut(ctx); err != nil {
		return err
	}

	// No program may react to the end of another.
	if err := m.Freeze(ctx); err != nil {
		return err
	}
	return m.signalPrograms(syscall.SIGKILL)
}

// Boot starts the enabled units, the engine and the node after [Host.PowerOff].
func (m *Host) Boot(ctx context.Context) error {
	err := m.first.Await(ctx, engineLimit, func() error {
		if left := m.programs(); len(left) > 0 {
			return fmt.Errorf("%s still has the processes %v", m.Name, left)
		}
		return nil
	})
	if err != nil {
		return err
	}

	// A real machine boots with an empty /run, and without firewall rules, tunnels and the mounts of its containers.
	_, err = m.Run(ctx, `awk '$2 ~ "^/(run|var/lib)/docker/" { print $2 }' /proc/mounts | sort -r | xargs -r umount -l
		rm -rf /run/node.pid /run/paceline /run/docker* /run/containerd /run/wireguard /run/active-units
		if command -v nft; then nft flush ruleset; fi
		if [[ -e /sys/class/net/paceline0 ]]; then ip link delete paceline0; fi
		systemctl default
		start-docker`)
	if err != nil {
		return err
	}
	if err := m.awaitEngine(ctx); err != nil {
		return err
	}

	if err := m.Reconnect(ctx); err != nil {
		return err
	}
	_, err = m.Run(ctx, "systemctl restart paceline")
	return err
}

// signalPrograms signals each program once. It looks again until it finds no new one, because programs fork meanwhile.
func (m *Host) signalPrograms(signal syscall.Signal) error {
	signalled := map[int]bool{}
	for {
		pids := slices.DeleteFunc(m.programs(), func(pid int) bool { return signalled[pid] })
		if len(pids) == 0 {
			return nil
		}

		for _, pid := range pids {
			signalled[pid] = true
			if err := syscall.Kill(pid, signal); err != nil && !errors.Is(err, syscall.ESRCH) {
				return err
			}
		}
	}
}

// programs returns the descendants of the host's first process, parents first. It leaves out the cat of host.sh,
// with which the host would end.
func (m *Host) programs() []int {
	pids := slices.DeleteFunc(childrenOf(m.first.Pid()), func(pid int) bool { return programName(pid) == "cat" })

	for k := 0; k < len(pids); k++ {
		pids = append(pids, childrenOf(pids[k])...)
	}
	return pids
}

func programName(pid int) string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)) // a process that has ended has no name
	return strings.TrimSpace(string(name))
}

func childrenOf(pid int) []int {
	var children []int
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is valid
	for _, list := range lists {
		text, _ := os.ReadFile(list) // a thread that has ended has no children
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				children = append(children, child)
			}
		}
	}
	return children
}
