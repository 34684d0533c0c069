//go:build !unix

package command

import (
	"errors"
	"os/exec"
)

// runInGroup needs process groups. Nodes do not run on systems without them.
func runInGroup(*exec.Cmd) error { return errors.ErrUnsupported }
