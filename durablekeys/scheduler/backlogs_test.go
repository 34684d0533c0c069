package scheduler_test

import (
	"fmt"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys/scheduler"
)

// The owner has two slots, so a key may have 66 jobs, and the owner 264. The key "" stands for those without a bookmark.
func TestTheNextJobOfAnOwner(t *testing.T) {
	type backlogs = []scheduler.Backlog
	many := func(count int) (all backlogs) {
		for n := range count {
			all = append(all, scheduler.Backlog{Key: fmt.Sprint(n), Served: 10 + n})
		}
		return all
	}

	for name, c := range map[string]struct {
		otherJobs int
		backlogs  backlogs
		want      string
	}{
		"the oldest task":            {0, backlogs{{Key: "a", Due: 2}, {Key: "b", Due: 1}, {Due: 3}}, "b"},
		"served longest ago":         {0, backlogs{{Key: "a", Due: 2, Served: 4}, {Key: "b", Due: 1, Served: 5}, {Due: 6}}, "a"},
		"a new key that has waited":  {0, backlogs{{Key: "a", Due: 1, Served: 4}, {Due: 3}}, ""},
		"the fewest jobs":            {0, backlogs{{Key: "a", Due: 1, Jobs: 9}, {Key: "b", Due: 2, Jobs: 8}}, "b"},
		"not past a key's lane":      {0, backlogs{{Key: "a", Jobs: 66}}, "none"},
		"a second job in one half":   {130, backlogs{{Key: "a", Jobs: 1}}, "a"},
		"no second job in the other": {131, backlogs{{Key: "a", Jobs: 1}}, "none"},
		"a first job there":          {263, backlogs{{Key: "a"}}, "a"},
		"not past the owner's lane":  {264, backlogs{{Key: "a"}, {}}, "none"},
		"a new key beside many":      {0, append(many(999), scheduler.Backlog{}), ""},
		"no new key beside too many": {0, append(many(1000), scheduler.Backlog{}), "0"},
	} {
		if got := scheduler.NextJob(c.otherJobs, c.backlogs); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
