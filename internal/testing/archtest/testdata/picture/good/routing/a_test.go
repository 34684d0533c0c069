package routing_test

import (
	_ "github.com/pacelinehq/paceline/cmd"
	_ "github.com/pacelinehq/paceline/scaling"
)
