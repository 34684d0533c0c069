//go:build !unix

package ssh

import "os/exec"

// socketDir returns "", because the ssh of Windows cannot share a connection.
func socketDir() string { return "" }

func leaveTerminal(*exec.Cmd) {}
