package e2e

import _ "github.com/pacelinehq/paceline/cmd"
