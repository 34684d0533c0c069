package turnjson_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
		`{"result": 1, "read": {"questions": []}}`:                            "no read",
		`{"read": {` + zero + `, "Key": "", "Questions": null}}`:              "no read",
		`{"read": {"names": [], "questions": [], "body": []}}`:                "no read",
		`{"read": {"names": ["a"], "questions": [], "key": "", "body": {}}}`:  "another read",

		`{"read": {"key": ""}}`:                                  "key must be a key",
		`{"read": {"key": null}}`:                                "key must be a key",
		`{"read": {"key": 17}}`:                                  "key must be a string",
		`{"read": {"group": "g", "key": ""}}`:                    "key must be a key",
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

func TestATaskCannotAsk(t *testing.T) {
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
