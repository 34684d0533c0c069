package cli

import "github.com/pacelinehq/paceline/internal/sys/durable"

func f(path string) {
	durable.WriteFile(path, nil)
}
