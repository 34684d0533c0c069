package fsm

import _ "github.com/tidwall/btree"
