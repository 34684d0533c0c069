package volumecmd

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func SizeFlag(cmd *cobra.Command) {}

func AddFlags(flags *pflag.FlagSet) {}
