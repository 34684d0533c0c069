package node

import (
	_ "github.com/pacelinehq/paceline/e2e"
	_ "github.com/pacelinehq/paceline/internal/testing/sim"
	_ "github.com/pacelinehq/paceline/keyvalue/store/storetest"
	_ "github.com/pacelinehq/paceline/scaling/driver/fake"
)
