package main

import (
	_ "github.com/pacelinehq/paceline/internal/app"
)
