package c

import "github.com/pacelinehq/paceline/b"

var _ b.Pinger = engine{}
