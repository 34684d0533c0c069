package deploycmd

import _ "github.com/pacelinehq/paceline/cmd/cli/rolloutcmd"
