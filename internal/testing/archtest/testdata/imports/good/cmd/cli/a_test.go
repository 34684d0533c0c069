package cli_test

import (
	_ "github.com/pacelinehq/paceline/cluster"
	_ "github.com/pacelinehq/paceline/httpapi"
	_ "github.com/pacelinehq/paceline/internal/testing/tier"
)
