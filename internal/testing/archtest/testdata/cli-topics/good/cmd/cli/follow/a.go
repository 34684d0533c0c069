package follow

import (
	"github.com/spf13/cobra"

	_ "github.com/pacelinehq/paceline/cmd/cli/logs"
)

func DetachFlag(cmd *cobra.Command) {}
