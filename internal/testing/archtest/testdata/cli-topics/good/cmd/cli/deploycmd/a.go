package deploycmd

import (
	"github.com/spf13/cobra"

	_ "github.com/pacelinehq/paceline/cmd/cli/follow"
	_ "github.com/pacelinehq/paceline/cmd/cli/trafficcmd"
)

func Command() *cobra.Command { return nil }

func addFlags(cmd *cobra.Command) {}
