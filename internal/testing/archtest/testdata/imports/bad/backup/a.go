package backup

import _ "github.com/pacelinehq/paceline/keyvalue/store"
