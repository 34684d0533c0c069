package turnjson_test

import (
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

func TestWhatATurnMayReplyAboutTasks(t *testing.T) {
	handles := []string{fsm.HandlesTasks}
	for _, c := range []struct {
		reply     string
		handles   []string
		onlyReads bool
		want      string
	}{
		{reply: `{"tasks": [{"body": 1, "name": "a", "timeout": 0.5, "attempts": 2}], "cancel": ["a"]}`, handles: handles},
		{reply: `{"tasks": [], "cancel": null, "result": "", "error": ""}`, onlyReads: true},
		{reply: `{"tasks": [{}]}`, want: "add `handles: [tasks]`"},
		{reply: `{"cancel": ["a"]}`, want: "add `handles: [tasks]`"},
		{reply: `{"tasks": [{}]}`, handles: handles, onlyReads: true, want: "use POST"},
		{reply: `{"tasks": [{}], "read": {"prefix": "a/"}}`, want: "read together with other fields"},
		{reply: `{"result": 1}`, want: "only the reply to a task"},
		{reply: `{"tasks": {"body": 1}}`, want: "tasks must be a list"},
		{reply: `{"tasks": [null]}`, want: "in task 1, the task must be an object"},
		{reply: `{"tasks": [{"retries": 1}]}`, want: `unknown field "retries"`},
		{reply: `{"tasks": [{"timeout": "5s"}]}`, want: "timeout must be a number of seconds, up to 86400"},
		{reply: `{"tasks": [{"timeout": 86401}]}`, want: "up to 86400"},
		{reply: `{"tasks": [{"attempts": -1}]}`, want: "attempts must be a whole number"},
		{reply: `{"tasks": [{"name": "` + strings.Repeat("n", 129) + `"}]}`, want: "the name has 129 bytes"},
		{reply: `{"tasks": [` + strings.Repeat("{},", 1000) + `{}]}`, want: "more than 1000 tasks"},
		{reply: `{"cancel": "a"}`, want: "cancel must be a list"},
		{reply: `{"cancel": [""]}`, want: "cancel must be a list"},
	} {
		r, err := turnjson.ParseReply([]byte(c.reply), 100)
		if err == nil {
			err = r.FitTasks(c.handles, c.onlyReads)
		}
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%.80s: got %v, want %q", c.reply, err, c.want)
		}
	}
}
