package store

import _ "github.com/pacelinehq/paceline/internal/durablekeys/entries"
