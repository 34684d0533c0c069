package store

import _ "github.com/pacelinehq/paceline/durablekeys/entries"
