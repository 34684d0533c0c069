package sample

import (
	_ "github.com/pacelinehq/paceline/internal/async"
	_ "net/http"
)
