package cluster

import (
	"os"
	"os/exec"
)

func f(cmd *exec.Cmd) {
	os.StartProcess("sh", nil, nil)
	cmd.Start()
	cmd.Run()
	cmd.Output()
	exec.Command("sh").CombinedOutput()
}
