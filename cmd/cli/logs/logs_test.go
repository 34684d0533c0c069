package logs_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/fsm"
)

func TestWhoseLogsAreShown(t *testing.T) {
	ran := func(version int, state fsm.InstanceState) fsm.Instance {
		return fsm.Instance{Version: version, State: state, Incarnation: 1}
	}
	neverRan := fsm.Instance{Version: 1, State: fsm.Stopped}

	for name, c := range map[string]struct {
		// history is in the order of the last changes of state, and want has positions in it.
		history []fsm.Instance
		want    string
	}{
		"a crash and its replacement":   {[]fsm.Instance{ran(1, fsm.Failed), ran(1, fsm.Running)}, "01"},
		"a version that is rolled back": {[]fsm.Instance{ran(2, fsm.Failed), ran(1, fsm.Running)}, "01"},
		"a version that is replaced":    {[]fsm.Instance{ran(2, fsm.Failed), ran(3, fsm.Running)}, "1"},
		"a version that still runs":     {[]fsm.Instance{ran(2, fsm.Running), ran(2, fsm.Failed), ran(3, fsm.Running)}, "102"},
		"a stop after a crash":          {[]fsm.Instance{ran(2, fsm.Failed), ran(3, fsm.Stopped)}, "1"},
		"a crash after a stop":          {[]fsm.Instance{ran(1, fsm.Stopped), ran(2, fsm.Failed)}, "1"},
		"a stop between two crashes":    {[]fsm.Instance{ran(1, fsm.Failed), neverRan}, "0"},
		"a stop of a pending start":     {[]fsm.Instance{ran(1, fsm.Stopped), neverRan}, "0"},
	} {
		for k := range c.history {
			c.history[k].ID = strconv.Itoa(k)
			c.history[k].Since = time.Unix(int64(k), 0)
		}

		got := ""
		for _, i := range logs.InstancesToShow(c.history) {
			got += i.ID
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
