package cli

import "github.com/pacelinehq/paceline/internal/sys/userfile"

func f(path string) {
	userfile.Write(path, userfile.New, nil)
}
