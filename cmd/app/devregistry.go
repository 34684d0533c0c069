package app

import (
	"fmt"
	"io"
	"os"

	"github.com/pacelinehq/paceline/cmd/app/devdir"
	"github.com/pacelinehq/paceline/cmd/cli/command"
)

// devRegistrySuffix makes the directory in which devs announce themselves from the path of the login file, which they guard.
const devRegistrySuffix = ".devs"

// announceDev makes [runningDevs] list a dev until withdraw is called. A dev also runs without a writable home directory.
func announceDev(portBase int, warnings io.Writer) (withdraw func()) {
	login, err := command.LoginFile(os.Getenv)
	if err != nil {
		return func() {}
	}

	withdraw, err = devdir.Announce(login+devRegistrySuffix, fmt.Sprintf("127.0.0.1:%d", portBase))
	if err == nil {
		return withdraw
	}

	if command.LoggedIn(os.Getenv) {
		_, _ = fmt.Fprintf(warnings, "warning: commands without --endpoint go to the cluster of your login, because they cannot see this dev: %v\n", err)
	}
	return func() {}
}

// runningDevs returns the API addresses of the user's running devs.
func runningDevs() []string {
	login, err := command.LoginFile(os.Getenv)
	if err != nil {
		return nil // without a home directory, there is no login
	}
	return devdir.Running(login + devRegistrySuffix)
}
