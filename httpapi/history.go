package httpapi

import (
	"context"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/history"
)

// History is the past load and cost of groups, as this node has it on its disk.
type History interface {
	// Series returns the steps from the first to the last that has a value; none if nothing is recorded.
	Series(ctx context.Context, g *fsm.Group, q history.Query) (*history.Series, error)
	// Usage sums the hours that begin in [from, to), the present one included.
	Usage(ctx context.Context, g *fsm.Group, from, to time.Time) (history.Usage, error)
}
