package cli

import (
	_ "github.com/pacelinehq/paceline/backup"
	_ "github.com/pacelinehq/paceline/httpapi"
)
