package scaling

import (
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/internal/compare"
	"github.com/pacelinehq/paceline/scaling/internal/reason"
)

func later(a, b time.Time) time.Time { return compare.Later(a, b) }

func serves(i *fsm.Instance) bool { return i.Serves() }

func shorten(sentence string) string { return reason.Shorten(sentence) }

// seconds rounds up, so that a wait that is not over never reads "0s".
func seconds(d time.Duration) time.Duration { return (d + time.Second - 1).Truncate(time.Second) }
