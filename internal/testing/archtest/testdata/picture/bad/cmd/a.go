package cmd

import _ "github.com/pacelinehq/paceline/unknown"
