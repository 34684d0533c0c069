package routing

import (
	_ "github.com/pacelinehq/paceline/fsm"
	_ "github.com/pacelinehq/paceline/scaling/policy"
)
