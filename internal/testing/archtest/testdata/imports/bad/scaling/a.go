package scaling

import _ "github.com/pacelinehq/paceline/cluster"
