package httpapi

import "github.com/pacelinehq/paceline/httpapi/internal/api"

type holder struct{ c *api.Call }

func (holder) more() {}
