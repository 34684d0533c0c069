package logs

import (
	_ "github.com/pacelinehq/paceline/internal/cli/follow"
	_ "github.com/pacelinehq/paceline/internal/cli/volumecmd"
)
