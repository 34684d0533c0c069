package client

import (
	_ "github.com/coder/websocket"
	_ "github.com/pacelinehq/paceline/fsm"
)
