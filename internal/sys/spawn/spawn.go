// Package spawn is the one way in which a node starts a process.
//
// An instance inherits its lineage from a limit that the whole node holds for a moment (ADR 93). Another process that
// was forked in that moment would be paused and killed with that instance. So such a start excludes all others.
package spawn

import (
	"bytes"
	"os"
	"os/exec"
	"sync"
)

// forks is held exclusively while this process has attributes that only one child may inherit.
var forks sync.RWMutex

// Exclusive calls start while no other process is being started. start must not call this package.
func Exclusive(start func() error) error {
	forks.Lock()
	defer forks.Unlock()
	return start()
}

// StartProcess is [os.StartProcess].
func StartProcess(name string, argv []string, attr *os.ProcAttr) (*os.Process, error) {
	forks.RLock()
	defer forks.RUnlock()
	return os.StartProcess(name, argv, attr)
}

// Start is [exec.Cmd.Start].
func Start(cmd *exec.Cmd) error {
	forks.RLock()
	defer forks.RUnlock()
	return cmd.Start()
}

// Run is [exec.Cmd.Run].
func Run(cmd *exec.Cmd) error {
	if err := Start(cmd); err != nil {
		return err
	}
	return cmd.Wait()
}

// CombinedOutput is [exec.Cmd.CombinedOutput].
func CombinedOutput(cmd *exec.Cmd) ([]byte, error) {
	var output bytes.Buffer
	cmd.Stdout = &output
	cmd.Stderr = &output

	err := Run(cmd)
	return output.Bytes(), err
}
