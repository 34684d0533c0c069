package routing

import (
	_ "github.com/pacelinehq/paceline/fsm"
	_ "net/http"
)
