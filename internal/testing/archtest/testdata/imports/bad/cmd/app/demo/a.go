package demo

import _ "github.com/pacelinehq/paceline/cmd/node"
