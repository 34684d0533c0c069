package turnjson_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
)

// questionsOf describes a reply's questions and the shape of their result, or its error.
func questionsOf(text string) string {
	r, err := parse(text)
	switch {
	case err != nil:
		return err.Error()
	case r.Read == nil:
		return "no read"
	case r.Read.Questions == nil:
		return "another read"
	}

	var answers [][]byte
	for _, q := range r.Read.Questions.List {
		answers = append(answers, fmt.Appendf(nil, "%s/%q %s", q.Group, q.Key, q.JSON))
	}
	return string(r.Read.Questions.Result(answers))
}

func TestReadsWithQuestions(t *testing.T) {
	const zero = `"Names": null, "Prefix": "", "Limit": 0, "Index": "", "Count": false, "Group": "", "Body": null`
	for text, want := range map[string]string{
		`{"read": {"key": "a"}}`:                                              `/"a" null`,
		`{"read": {"group": "g", "keyBase64": "/w==", "body": []}}`:           `g/"\xff" []`,
		`{"read": {"questions": [{"key": "a"}]}}`:                             `{"answers":[/"a" null]}`,
		`{"read": {` + zero + `, "Key": "a", "Questions": []}}`:               `/"a" null`,
		`{"read": {` + zero + `, "Key": "", "Questions": [{"Key": "a"}]}}`:    `{"answers":[/"a" null]}`,
		`{"read": {"questions": []}}`:                                         `{"answers":[]}`,
		`{"status": 0, "read": {` + zero + `, "Key": "", "Questions": [ ]}}`:  `{"answers":[]}`,
		`{"status": 201, "read": {` + zero + `, "Key": "", "Questions": []}}`: "no read",
		`{"read": {"questions": null}}`:                                       `{"answers":[]}`,
		`{"read": {"names": [], "questions": [], "body": []}}`:                `{"answers":[]}`,
		`{"status": 401, "read": {"key": "", "body": null}}`:                  "no read",
		`{"read": {"names": null, "prefix": ""}}`:                             "no read",
		`{"read": {"names": ["a"], "questions": [], "key": "", "body": {}}}`:  "another read",

		`{"read": {"key": 17}}`:                                  "key must be a string",
		`{"read": {"questions": [{"body": 1}]}}`:                 "key must be a key",
		`{"read": {"body": {"session": "s"}}}`:                   "key must be a key",
		`{"read": {"key": "a", "group": "A B"}}`:                 "name of a group",
		`{"read": {"key": "a", "names": ["n"]}}`:                 "names beside a question",
		`{"read": {"key": "a", "questions": [{"key": "b"}]}}`:    "key beside a question",
		`{"read": {"index": "all", "group": "g"}}`:               "only its own group's indexes",
		`{"read": {"questions": {"key": "a"}}}`:                  "must be a list",
		`{"read": {"questions": [{"key": "a"}, null]}}`:          "in question 2, key must be",
		`{"read": {"questions": ["a"]}}`:                         "must be an object",
		`{"read": {"key": "a"}, "values": {"a": 1}}`:             "together with other fields",
		`{"read": {"questions": [{"key": "a"}]}, "status": 200}`: "together with other fields",
	} {
		if got := questionsOf(text); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

// A client may choose the key, as by its cookie. That must neither end the turn with 200, nor count against the version.
func TestAKeyThatCannotExistIsAskedOfNobody(t *testing.T) {
	for _, read := range []string{
		`{"key": ""}`, `{"key": null}`, `{"key": "", "body": null}`, `{"key": null, "body": ""}`, `{"body": null}`, `{"body": ""}`,
		`{"Names": null, "Prefix": "", "Index": "", "Key": "", "Body": {}, "Questions": null}`,
		`{"group": "g", "key": ""}`, `{"group": "g", "key": null, "body": {"session": null}}`, `{"questions": [{"key": ""}]}`,
		`{"keyBase64": "?"}`, `{"keyBase64": "` + strings.Repeat("a", 2*durablekeys.MaxKey) + `"}`,
	} {
		for _, text := range []string{`{"read": ` + read + `}`, `{"status": 0, "body": null, "read": ` + read + `}`} {
			if got := questionsOf(text); !strings.Contains(got, `/"" `) {
				t.Errorf("%.100s: got %s", text, got)
			}
		}
	}
}

func TestAZeroReadWithoutEndNamesItsRemedy(t *testing.T) {
	r, err := parse(`{"status": 0, "read": {"key": "", "body": null}}`)
	if err == nil {
		err = r.Fit(&entries.View{Results: make([][]byte, durablekeys.MaxReads)}, false)
	}
	if err == nil || !strings.Contains(err.Error(), "leave read out or set status") {
		t.Error(err)
	}
}

func TestAZeroValueIsNoAnswer(t *testing.T) {
	for text, isAnswer := range map[string]bool{
		`{"status": 0, "body": ""}`: false, `{"status": null, "body": []}`: false, `{"values": null, "body": {}}`: false, `{"body": false, "text": ""}`: false,
		`{"status": 200, "body": ""}`: true, `{"status": 0, "body": 1}`: true, `{"status": 0, "text": "0"}`: true, `{"body": []}`: true, `{"body": 0}`: true,
	} {
		r, err := parse(text)
		if err == nil {
			err = r.FitQuestion(&entries.View{})
		}
		if (err == nil) != isAnswer {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestATaskCannotAsk(t *testing.T) {
	if r, err := turnjson.ParseTaskReply([]byte(`{"result": 0, "read": {"key": "", "questions": []}}`), time.Time{}); err != nil || r.Read != nil {
		t.Errorf("a zero value has given %+v, %v", r, err)
	}
	if _, err := turnjson.ParseTaskReply([]byte(`{"read": {"key": "a"}}`), time.Time{}); err == nil || !strings.Contains(err.Error(), "a task cannot read") {
		t.Error(err)
	}
}

func TestASavedQuestionHasNoTexts(t *testing.T) {
	fields := turnjson.QuestionFields("a", []byte(`{"session" : "hush\"\\", "ids": ["hush", 7]}`))
	got := string(turnjson.Redact(turnjson.Encode("1", "b", time.Time{}, fields, &entries.View{})))
	if want := `"from":"a","body":{"session" : "REDACTED", "ids": ["REDACTED", 7]},`; !strings.Contains(got, want) {
		t.Errorf("got %s, want %s", got, want)
	}
}
