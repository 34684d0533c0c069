//go:build linux

package apps_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/fsm"
)

// cutPower kills a node's agent and everything that it has started.
func (s *shop) cutPower(n *node) {
	s.watcher.mu.Lock()
	defer s.watcher.mu.Unlock()

	s.crash(n)

	// All stop before the first dies, so that none can react to the end of another.
	var stopped []int
	s.eventually("the processes of "+n.name+" to stop", func() error {
		before := len(stopped)
		for _, pid := range s.processesOf(n) {
			if !slices.Contains(stopped, pid) {
				_ = syscall.Kill(pid, syscall.SIGSTOP)
				stopped = append(stopped, pid)
			}
		}

		if len(stopped) > before {
			return fmt.Errorf("%d are new", len(stopped)-before)
		}
		return nil
	})
	for _, pid := range stopped {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}

	s.killContainers(n)
	s.reap(stopped)
}

// processesOf returns the test's descendants that name a node's data directory, and their descendants.
// PostgreSQL's backends overwrite their own environment.
func (s *shop) processesOf(n *node) (pids []int) {
	all := allProcesses()
	dataDir := filepath.Join(s.dir, n.name) + "/"
	namesNode := func(pid int) bool {
		environment, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		arguments, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return strings.Contains(string(environment)+string(arguments), dataDir)
	}

	for pid := range all {
		var lineage []int
		ancestor := pid
		for ancestor != os.Getpid() && ancestor > 1 && !slices.Contains(lineage, ancestor) {
			lineage = append(lineage, ancestor)
			ancestor = all[ancestor].parent
		}

		if ancestor == os.Getpid() && slices.ContainsFunc(lineage, namesNode) {
			pids = append(pids, pid)
		}
	}
	return pids
}

func (s *shop) killContainers(n *node) {
	if s.image == "" {
		return
	}

	s.eventually("the containers of "+n.name+" to die", func() error {
		_, err := s.shell(fmt.Sprintf("docker ps -q -f ancestor=%s -f name=paceline-%s- | xargs -r docker kill", s.image, n.name))
		return err // one may have ended by itself
	})
}

// reap does the work of init. PostgreSQL would take a zombie for a running server.
func (s *shop) reap(pids []int) {
	s.eventually("killed processes to end", func() error {
		pids = slices.DeleteFunc(pids, func(pid int) bool {
			_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
			return syscall.Kill(pid, 0) != nil
		})

		if len(pids) > 0 {
			return fmt.Errorf("%v remain", pids)
		}
		return nil
	})
}

// interrupt kills some nodes, calls meanwhile if it is given, and starts them again.
func (s *shop) interrupt(kill func(*node), meanwhile func(), nodes ...*node) {
	for _, n := range nodes {
		kill(n)
	}
	if meanwhile != nil {
		meanwhile()
	}

	for _, n := range nodes {
		s.startNode(n)
	}
	for _, n := range nodes {
		s.awaitNode(n, s.incarnations[n])
		s.incarnations[n] = s.incarnation(n)
	}
}

// stopGracefully stops an agent as a service manager does.
func (s *shop) stopGracefully(n *node) {
	must(s.t, n.process.Signal(syscall.SIGTERM))
	must(s.t, n.process.Wait(patience))
}

// throughOthers returns the start of a script whose commands avoid a node.
func (s *shop) throughOthers(n *node) string {
	others := s.nodesBut(n)
	return fmt.Sprintf("export PACELINE_ENDPOINTS=%s,%s\n", others[0].api(), others[1].api())
}

// awaitDown waits until the other nodes have marked a node down.
func (s *shop) awaitDown(n *node) {
	others := s.clientOf(s.nodesBut(n)...)
	s.eventually(n.name+" to be down", func() error {
		row, err := others.GetNode(s.ctx, n.name, strong)
		if err == nil && row.State != fsm.NodeStateDown {
			return fmt.Errorf("it is %s", row.State)
		}
		return err
	})
}

// partition drops what one node's agent sends to the addresses of the others, and theirs to its address.
// Clients still reach every node. All connections come from 127.0.0.1, so the rules match the agents' groups.
func (s *shop) partition(n *node) (heal func(), err error) {
	var rules [][]string
	heal = func() {
		for _, rule := range rules {
			must(s.t, iptables("-D", rule))
		}
		rules = nil
	}
	s.t.Cleanup(heal)

	for _, other := range s.nodesBut(n) {
		for _, way := range [][2]*node{{n, other}, {other, n}} {
			rule := []string{"-m", "owner", "--gid-owner", fmt.Sprint(way[0].gid), "-d", way[1].ip, "-j", "DROP"}
			if err := iptables("-I", rule); err != nil {
				heal()
				return nil, err
			}
			rules = append(rules, rule)
		}
	}
	return heal, nil
}

func iptables(action string, rule []string) error {
	out, err := exec.Command("/usr/sbin/iptables", append([]string{"-w", action, "OUTPUT"}, rule...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("iptables: %w: %s", err, out)
	}
	return nil
}
