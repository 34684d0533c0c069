package follow

import (
	"github.com/spf13/cobra"

	_ "github.com/pacelinehq/paceline/internal/cli/logs"
)

func DetachFlag(cmd *cobra.Command) {}
