package httpapi

import "github.com/pacelinehq/paceline/httpapi/internal/api"

type wrapper struct{ *api.Call }

func (wrapper) more() {}
