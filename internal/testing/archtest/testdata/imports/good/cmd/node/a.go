package node

import (
	_ "github.com/pacelinehq/paceline/cluster"
	_ "github.com/pacelinehq/paceline/scaling/backtest"
)
