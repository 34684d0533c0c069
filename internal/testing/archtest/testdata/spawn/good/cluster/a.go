package cluster

import (
	"os/exec"

	"github.com/pacelinehq/paceline/internal/sys/spawn"
)

func f(cmd *exec.Cmd) {
	spawn.StartProcess("sh", nil, nil)
	spawn.Start(cmd)
	cmd.Wait()
}
