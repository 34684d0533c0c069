package fsm

import (
	_ "encoding/json"
	_ "github.com/pacelinehq/paceline/fsm/sub"
	_ "slices"
	_ "sync/atomic"
	_ "time"
)
