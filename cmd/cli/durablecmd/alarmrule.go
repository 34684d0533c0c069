package durablecmd

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/fsm"
)

// alarmRule keeps overdue alarms from being written over live keys. Such an alarm may have rung since it was saved. It would
// get a new ID, so no provider would recognize its tasks as repeats.
type alarmRule struct{ ringsOverdue bool }

func (r *alarmRule) addFlag(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&r.ringsOverdue, "ring-overdue-alarms", false, "accept overdue alarms, which ring at once and may repeat their tasks under new IDs")
}

// check refuses a key whose alarm is overdue. alarm is zero for a key that has none.
func (r *alarmRule) check(key string, alarm time.Time) error {
	isOverdue := !alarm.IsZero() && alarm.Before(time.Now())
	if !isOverdue || r.ringsOverdue {
		return nil
	}

	return fsm.Errorf(fsm.Conflict, "", "", "key %.100q has an overdue alarm, which would ring at once and may repeat its tasks under new IDs", key).
		WithHint("leave out the keys with overdue alarms, or add --ring-overdue-alarms if they may ring again")
}
