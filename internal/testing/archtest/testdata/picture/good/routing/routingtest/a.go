package routingtest

import _ "github.com/pacelinehq/paceline/cmd"
