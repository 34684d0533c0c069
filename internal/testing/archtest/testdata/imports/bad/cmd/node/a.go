package node

import (
	_ "github.com/pacelinehq/paceline/internal/testing/sim"
)
