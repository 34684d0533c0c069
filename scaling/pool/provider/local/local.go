// Package local installs a script for --pool-command whose machines are agents on this computer, for "paceline dev",
// the demo and the tests. It needs Linux. The agents and their instances end with the process that installed it.
package local

import (
	"cmp"
	_ "embed" // local.sh
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

//go:embed local.sh
var script string

// Options describe the machines.
type Options struct {
	// Dir holds the script, and the data and logs of the machines.
	Dir string
	// Binary is the paceline executable.
	Binary string
	// Flags are given to every agent.
	Flags []string
	// Bridge, if set, gives each agent a network namespace, which needs root. Otherwise each has a loopback address.
	Bridge Bridge
}

// Bridge is a Linux bridge through which the cluster's other nodes can be reached.
type Bridge struct {
	// Name is the bridge's device in the network namespace Netns.
	Name, Netns string
	// Subnet is the first three bytes of its /24 network, such as "10.0.0". Machines get the addresses 100 to 250.
	Subnet string
}

// Script is the path of an installed script. The methods of "" do nothing.
type Script string

// Install writes the script. On a system that cannot run it, the error is [errors.ErrUnsupported].
func Install(o Options) (Script, error) {
	if runtime.GOOS != "linux" {
		return "", fmt.Errorf("local node pools need Linux: %w", errors.ErrUnsupported)
	}

	dir, err := filepath.Abs(o.Dir)
	if err != nil {
		return "", err
	}
	binary, err := filepath.Abs(o.Binary)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o711); err != nil {
		return "", err
	}

	// The directory chooses the addresses: they are the same after a restart, and differ between clusters.
	sum := crc32.ChecksumIEEE([]byte(dir))
	subnet := cmp.Or(o.Bridge.Subnet, fmt.Sprintf("127.%d.%d", 1+sum%63, sum>>24))

	settings := fmt.Sprintf("#!/bin/sh\ndir=%s owner=%d subnet=%s bridge=%s bridge_netns=%s\nrun_agent() { exec %s \"$@\"; }\n\n",
		quote(dir), os.Getpid(), quote(subnet), quote(o.Bridge.Name), quote(o.Bridge.Netns),
		quote(append([]string{binary, "agent"}, o.Flags...)...))

	// A child that is forked while the file is open would make it "busy" for exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	installed := Installed(dir)
	return installed, os.WriteFile(string(installed), []byte(settings+script), 0o700)
}

// Installed returns the script that [Install] writes to a directory.
func Installed(dir string) Script { return Script(filepath.Join(dir, "pool.sh")) }

// Start starts the machines that an earlier run has left in the directory.
func (s Script) Start() error { return s.run("start") }

// Stop ends all agents and their instances, and keeps their data.
func (s Script) Stop() error { return s.run("stop") }

func (s Script) run(verb string) error {
	machines, _ := os.ReadDir(filepath.Join(filepath.Dir(string(s)), "machines")) // it is created with the first one
	if s == "" || len(machines) == 0 {
		return nil
	}

	out, err := spawn.CombinedOutput(exec.Command("/bin/sh", string(s), verb))
	if err != nil {
		return fmt.Errorf("cannot %s the machines of node pools: %w: %s", verb, err, out)
	}
	return nil
}

// quote returns words for a POSIX shell.
func quote(words ...string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}
