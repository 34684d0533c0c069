package client

import (
	_ "github.com/pacelinehq/paceline/internal/input/yamlfile"
	_ "github.com/prometheus/client_golang/prometheus"
)
