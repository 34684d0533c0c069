package cmd

import (
	_ "github.com/pacelinehq/paceline/fsm"
	_ "github.com/pacelinehq/paceline/routing"
)
