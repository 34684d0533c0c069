//go:build !unix

package harness

// resume does nothing: this system has no SIGSTOP.
func (p *Process) resume() {}
