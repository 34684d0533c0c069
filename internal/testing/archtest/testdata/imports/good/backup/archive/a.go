package archive

import _ "github.com/pacelinehq/paceline/cluster/peer"
