package logs

import (
	_ "github.com/pacelinehq/paceline/cmd/cli/follow"
	_ "github.com/pacelinehq/paceline/cmd/cli/volumecmd"
)
