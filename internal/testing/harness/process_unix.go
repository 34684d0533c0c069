//go:build unix

package harness

import "syscall"

// resume undoes SIGSTOP.
func (p *Process) resume() { _ = p.Signal(syscall.SIGCONT) }
