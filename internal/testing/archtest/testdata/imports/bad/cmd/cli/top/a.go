package top

import (
	_ "github.com/pacelinehq/paceline/cmd/cli"
	_ "github.com/pacelinehq/paceline/routing/proxy"
)
