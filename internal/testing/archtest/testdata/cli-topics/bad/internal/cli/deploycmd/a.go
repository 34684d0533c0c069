package deploycmd

import _ "github.com/pacelinehq/paceline/internal/cli/rolloutcmd"
