package sub

import _ "github.com/pacelinehq/paceline/scaling"
