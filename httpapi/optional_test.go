package httpapi_test

import (
	"github.com/pacelinehq/paceline/httpapi/internal/backupapi"
	"github.com/pacelinehq/paceline/internal/backup"
)

// This check is in a test because neither of the two packages may import the other.
var _ backupapi.Driller = (*backup.Service)(nil)
