package policy_test

import (
	"strconv"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

func TestSundayAsSeven(t *testing.T) {
	sunday := noon.AddDate(0, 0, -int(noon.Weekday()))
	for days, want := range map[string]string{
		"7": "0", "1-7": "0123456", "0-7": "0123456", "6-7": "06", "Sat-SUN": "06", "7-7": "0", "2,7": "02", "1-7/2": "0135", "2-7/2": "246",
		"0": "0", "sun-sun": "0", "sun-tue": "012", "*/2": "0246", "1/2": "135",
	} {
		active := ""
		for day := range 7 {
			s := newStory(t, period("week", "1 12 * * "+days, "", 8, nil))
			s.seen.At = sunday.AddDate(0, 0, day)
			if s.run(120).Desired == 8 {
				active += strconv.Itoa(day)
			}
		}
		if active != want {
			t.Errorf("%s is active on the days %q, want %q", days, active, want)
		}
	}

	for _, days := range []string{"8", "1-8", "7-2", "1-7/0", "17"} {
		if problems := policy.CheckSchedule(&fsm.Schedule{Cron: "0 8 * * " + days}, noon); len(problems) != 1 {
			t.Errorf("%s: %v", days, problems)
		}
	}
}
