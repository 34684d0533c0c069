package httpapi

import "github.com/pacelinehq/paceline/httpapi/internal/groupapi"

var groups = groupapi.New(groupapi.Deps{})
