package app

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli"
)

// CommandTree returns all commands of the program, for the generator of the manual. Their output
// is discarded.
func CommandTree() *cobra.Command {
	return NewRoot(cli.Options{Out: io.Discard, Err: io.Discard})
}
