package cluster

import (
	"os"

	"github.com/pacelinehq/paceline/internal/sys/durable"
)

func f(path string) {
	durable.WriteFile(path, nil)
	os.OpenFile(path, os.O_RDONLY, 0)
	os.CreateTemp("", "spool-") //archtest:ok a scratch file
}
