package sub

import (
	_ "crypto/rand"
	_ "github.com/pacelinehq/paceline/fsmtools"
	_ "github.com/pacelinehq/paceline/internal/async"
)
