package cli

import "os/exec"

func f(cmd *exec.Cmd) {
	cmd.Run()
}
