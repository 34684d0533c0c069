package fsm_test

import _ "pgregory.net/rapid"
