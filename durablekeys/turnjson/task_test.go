package turnjson_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
		{reply: `{"tasks": [{"delay": 0.5, "maxPause": 3600}, {"delay": -1, "maxPause": 0}], "retryAfter": 0}`, handles: handles},
		{reply: `{"tasks": [{"delay": "1h"}]}`, want: "delay must be a number of seconds"},
		{reply: `{"tasks": [{"delay": 1800000000}]}`, want: "up to ten years"},
		{reply: `{"tasks": [{"maxPause": 86401}]}`, want: "maxPause must be a number of seconds, up to 86400"},
		{reply: `{"retryAfter": 5}`, want: "only the reply to a task"},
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

func TestAReplyAsksForALaterTry(t *testing.T) {
	now := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	for reply, want := range map[string]string{
		`{"retryAfter": 30}`: "429 30s it has asked for a later try",
		`{"retryAfter": 30, "error": "slow down", "result": ""}`:         "429 30s slow down",
		`{"status": 503, "retryAfter": " 120 "}`:                         "503 2m0s ",
		`{"status": 429, "retryAfter": "Sat, 09 Jan 2027 13:00:00 GMT"}`: "429 1h0m0s ",
		`{"status": 429, "retryAfter": "Sat, 09 Jan 2027 11:00:00 GMT"}`: "429 0s ",
		`{"status": 429, "retryAfter": null}`:                            "429 0s ",
		`{"retryAfter": "0", "error": "slow down"}`:                      "429 0s slow down",
		`{"retryAfter": 1e30}`:                                           "429 24h0m0s it has asked for a later try",
		`{"retryAfter": 30, "result": "paid"}`:                           "200 0s ",
		`{"retryAfter": 0, "error": "slow down"}`:                        "429 0s slow down",
		`{"retryAfter": -1, "error": "slow down"}`:                       "429 0s slow down",
		`{"retryAfter": "", "error": "slow down"}`:                       "429 0s slow down",
		`{"retryAfter": false, "error": "slow down"}`:                    "429 0s slow down",
		`{"retryAfter": 0}`:                                              "429 0s it has asked for a later try",
		`{"retryAfter": 0, "result": "paid"}`:                            "200 0s ",
		`{"retryAfter": null, "error": "no such card"}`:                  "200 0s ",
		`{"retryAfter": "NaN"}`:                                          "retryAfter must be",
		`{"retryAfter": true}`:                                           "retryAfter must be",
	} {
		r, err := turnjson.ParseTaskReply([]byte(reply), now)
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(r.Status, " ", r.RetryAfter, " ", r.RetryReason)
		}
		if got != want && (err == nil || !strings.HasPrefix(got, want)) {
			t.Errorf("%s: got %q, want %q", reply, got, want)
		}
	}
}
