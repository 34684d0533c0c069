package turnjson_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

func TestWhatATurnMayReplyAboutListeners(t *testing.T) {
	own, other := strings.Repeat("a", 32), strings.Repeat("b", 32)
	names := strings.NewReplacer("OWN", own, "OTHER", other)
	for _, c := range []struct{ kind, reply, want string }{
		{"alarm", `{"publish": [{"body": []}, {"text": "x", "to": "OTHER"}, {"base64": "AA==", "to": ["OTHER", "OTHER"]}]}`, `"[]" false []; "x" false [OTHER]; "\x00" true [OTHER]`},
		{"alarm", `{"publish": [{"body": 1, "to": []}], "close": [], "attachment": []}`, ""},
		{"frame", `{"publish": [{"body": 1}], "body": 2}`, `"1" false []; "2" false [OWN]`},
		{"open", `{"body": 2}`, ""},
		{"close", `{"attachment": "echoed"}`, ""},
		{"alarm", `{"publish": [{"body": 1, "to": null}]}`, "omit it to reach all listeners"},
		{"alarm", `{"publish": [{"body": 1, "TO": null}]}`, "omit it to reach all listeners"},
		{"alarm", `{"publish": [{"body": 1, "to": ""}]}`, "omit it to reach all listeners"},
		{"alarm", `{"publish": [{"body": 1, "to": [null]}]}`, "omit it to reach all listeners"},
		{"alarm", `{"publish": [{"body": 1, "to": "ann"}]}`, "to must be a listener"},
		{"alarm", `{"publish": {"body": 1}}`, "publish must be a list"},
		{"alarm", `{"publish": [{}]}`, "in frame 1 of publish, there is no body"},
		{"alarm", `{"publish": [null]}`, "there is no body"},
		{"alarm", `{"publish": [{"text": "` + strings.Repeat("x", durablekeys.MaxFrame+1) + `"}]}`, "at most 262144"},
		{"alarm", `{"publish": [` + strings.Repeat(`{"body": 1},`, 1000) + `{"body": 1}]}`, "more than 1000 frames"},
		{"alarm", `{"publish": [{"body": 1}], "read": {"prefix": "a/"}}`, "read together with other fields"},
		{"alarm", `{"close": true}`, "close must be a list"},
		{"alarm", `{"attachment": 1}`, "only the reply to open or frame"},
		{"open", `{"attachment": "` + strings.Repeat("x", 2048) + `"}`, "at most 2048"},
		{"open", `{"close": ["OWN"]}`, "status 403"},
		{"open", `{"publish": [{"body": 1, "to": "OWN"}]}`, "its first frame"},
		{"frame", `{"defer": true}`, "publish to it instead"},
	} {
		listener := own
		if c.kind == "alarm" {
			listener = ""
		}
		r, err := turnjson.ParseReply([]byte(names.Replace(c.reply)), 100)
		if err == nil {
			err = r.FitListeners([]string{fsm.HandlesListeners}, c.kind, listener)
		}
		if err != nil {
			if c.want == "" || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%.80s: got %v, want %q", c.reply, err, c.want)
			}
			continue
		}

		var frames []string
		for _, f := range r.Publish {
			frames = append(frames, fmt.Sprintf("%q %v %v", f.Data, f.IsBinary, f.To))
		}
		if got := strings.Join(frames, "; "); got != names.Replace(c.want) {
			t.Errorf("%.80s: publishes %.80s, want %s", c.reply, got, c.want)
		}
	}
}

func TestOnlyAVersionWithListenersMayPublish(t *testing.T) {
	r, _ := turnjson.ParseReply([]byte(`{"publish": [{"body": 1}]}`), 100)
	if err := r.FitListeners(nil, "request", ""); err == nil || !strings.Contains(err.Error(), "--handles listeners") {
		t.Errorf("got %v", err)
	}
}

func TestWhichLinesAreProgress(t *testing.T) {
	for line, want := range map[string]string{
		`{"progress": "a"}` + "\r\n": `"a"`, ` {"progress":{"n":[1]}}`: `{"n":[1]}`, `{"progress": null}`: "null", "\uFEFF" + `{"progress": 1}`: "1",
		`{"progress": 1, "result": 2}`: "", `{"result": 2}`: "", `{"progress": `: "", `[1]`: "", `null`: "", "{\"progress\": \"\xff\"}": "",
	} {
		if got := string(turnjson.ProgressOf([]byte(line))); got != want {
			t.Errorf("%q has the progress %q, want %q", line, got, want)
		}
	}
}

func TestProgressPastItsLimitHasAClearError(t *testing.T) {
	long := `{"progress": "` + strings.Repeat("x", durablekeys.MaxFrame) + `"}` + "\n"
	if turnjson.ProgressOf([]byte(long)) != nil {
		t.Error("the line is passed on")
	}

	for _, reply := range []string{long + `{"result": 1}`, `{"progress": 1}`} {
		if _, err := turnjson.ParseTaskReply([]byte(reply), time.Time{}); err == nil || !strings.Contains(err.Error(), "a line of progress may have at most 262144 bytes") {
			t.Errorf("%.20s: got %v", reply, err)
		}
	}
}
