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

func parse(text string) (*turnjson.Reply, error) {
	return turnjson.ParseReply([]byte(text), durablekeys.MaxStoredResponse)
}

// effects describes all of a reply but its response.
func effects(r *turnjson.Reply) string {
	var parts []string
	for _, v := range r.Values {
		parts = append(parts, fmt.Sprintf("%s=%s", v.Name, string(v.JSON)))
	}
	if a := r.Alarm; a != nil {
		parts = append(parts, fmt.Sprintf("alarm(%t %s)", a.Cancel, due(a.At, a.Delay)))
	}
	for _, m := range r.Send {
		parts = append(parts, fmt.Sprintf("send(%q %s %s)", m.To, string(m.JSON), due(m.At, m.Delay)))
	}
	if r.Read != nil && r.Read.Values != nil {
		q := r.Read.Values
		parts = append(parts, fmt.Sprintf("read(%q %q %q %d)", q.Names, q.Prefix, q.After, q.Limit))
	}
	return strings.Join(parts, " ")
}

func due(at time.Time, delay time.Duration) string {
	if at.IsZero() {
		return delay.String()
	}
	return at.UTC().Format(time.RFC3339)
}

const noContent = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"

func TestUnsetFieldsChangeNothing(t *testing.T) {
	unset := []string{
		"{}", "[]", "\uFEFF{ }\n", `{"body": null}`, `{"read": {}}`, `{"read": {"names": null}}`, `{"headers": {"a": null, "b": []}}`,
		// The zero values of a struct in Go.
		`{"Values":{},"Alarm":"0001-01-01T00:00:00Z","CancelAlarm":false,"Status":0,"Headers":{},"Text":"","Base64":"","Read":{"Names":[],"Prefix":"","After":"","Limit":0}}`,
		`{"alarm": ""}`, `{"read": {"names": null, "prefix": ""}}`, `{"values": null, "read": {"names": []}}`,
	}
	for name := range strings.FieldsSeq("values alarm cancelAlarm send read status headers text base64") {
		unset = append(unset, fmt.Sprintf(`{%q: null}`, name), fmt.Sprintf(`{%q: [ ]}`, name))
	}

	for _, text := range unset {
		if r, err := parse(text); err != nil || effects(r) != "" || string(r.Response) != noContent {
			t.Errorf("%s: %+v, %v", text, r, err)
		}
	}
}

func TestEffects(t *testing.T) {
	for text, want := range map[string]string{
		`{"values": {"b": null, "a": [ 1.0 ], "f/1": "\u00e9"}}`: `a=[ 1.0 ] b= f/1="\u00e9"`,

		`{"alarm": 1.5}`:                         "alarm(false 1.5s)",
		`{"alarm": 0}`:                           "alarm(false 0s)",
		`{"alarm": "2027-01-03T11:00:00+01:00"}`: "alarm(false 2027-01-03T10:00:00Z)",
		`{"alarm": null, "cancelAlarm": true}`:   "alarm(true 0s)",

		`{"send": [{"to": "b", "body": {"a": "]"}}, {"to": "a", "body": [], "delay": 2}]}`:  `send("b" {"a": "]"} 0s) send("a" [] 2s)`,
		`{"send": [{"to": "\ufffd", "toBase64": "/w==", "at": "2027-01-03T10:00:00Z"}]}`:    `send("\xff" null 2027-01-03T10:00:00Z)`,
		`{"send": [{"To": "b", "ToBase64": "", "Delay": 0, "At": "0001-01-01T00:00:00Z"}]}`: `send("b" null 0s)`,

		`{"read": {"names": ["a", "f/1"]}, "body": [], "status": 0}`: `read(["a" "f/1"] "" "" 0)`,
		`{"read": {"prefix": "f/", "after": "f/1", "limit": 5.0}}`:   `read([] "f/" "f/1" 5)`,
		`{"read": {"prefix": ""}}`:                                   `read([] "" "" 0)`,
		`{"read": {"names": []}}`:                                    `read([] "\xff" "" 0)`,
	} {
		if r, err := parse(text); err != nil || effects(r) != want {
			t.Errorf("%s: got %+v, %v; want %s", text, r, err, want)
		}
	}
}

func TestResponses(t *testing.T) {
	for text, want := range map[string]string{
		`{"body": {"a": 1}}`:                `200 OK|Content-Type: application/json|Content-Length: 8||{"a": 1}`,
		`{"body": []}`:                      `200 OK|Content-Type: application/json|Content-Length: 2||[]`,
		`{"body": [], "text": "\u00e9"}`:    `200 OK|Content-Type: text/plain; charset=utf-8|Content-Length: 2||é`,
		`{"status": 599, "base64": "/wA="}`: "599 |Content-Type: application/octet-stream|Content-Length: 2||\xff\x00",
		`{"status": 204, "body": []}`:       `204 No Content||`,

		`{"text": "<p>", "headers": {"content-type": "text/html"}}`:                    `200 OK|content-type: text/html|Content-Length: 3||<p>`,
		`{"status": 303, "headers": {"Location": "/a", "Set-Cookie": ["a=1", "b=2"]}}`: `303 See Other|Location: /a|Set-Cookie: a=1|Set-Cookie: b=2|Content-Length: 0||`,
	} {
		r, err := parse(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got := strings.ReplaceAll(string(r.Response), "\r\n", "|"); got != "HTTP/1.1 "+want || turnjson.IsFailure(r.Response) != (want[0] == '5') {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestABadReplySaysWhatIsWrong(t *testing.T) {
	for text, want := range map[string]string{
		"":                             "empty",
		"<html>":                       "invalid character",
		"[1]":                          "not a JSON object",
		"{\"text\": \"\xff\"}":         "UTF-8",
		`{"value": {}}`:                `unknown field "value"`,
		`{"status": 200, "Status": 1}`: "status twice",

		`{"values": [1]}`:                   "must be an object",
		`{"values": {"a": 1, "\u0061": 2}}`: "twice",
		`{"values": {"": 1}}`:               "a value's name",
		`{"alarm": "soon"}`:                 "not a time",
		`{"alarm": 1800000000}`:             "ten years",
		`{"alarm": 1, "cancelAlarm": true}`: "both",
		`{"cancelAlarm": 1}`:                "true or false",

		`{"send": {"to": "b"}}`:                 "a list",
		`{"send": [{"to": "b"}, null]}`:         "in message 2, to must be a key",
		`{"send": [{"to": 5}]}`:                 "to must be a string",
		`{"send": [{"to": "\ud83d"}]}`:          "surrogate",
		`{"send": [{"to": "b", "from": "c"}]}`:  `unknown field "from"`,
		`{"send": [{"to": "b", "delay": "1"}]}`: "number of seconds",
		`{"send": [{"to": "b", "at": 1}]}`:      "a time with a zone",

		`{"send": [{"to": "b", "delay": 1, "at": "2027-01-03T10:00:00Z"}]}`: "both",

		`{"read": {"limit": 1}, "values": {"a": 1}}`: "would be lost",
		`{"read": {"limit": 1}, "status": 200}`:      "would be lost",
		`{"read": {"limit": -1}}`:                    "whole number",
		`{"read": {"names": "a"}}`:                   "list of strings",
		`{"read": {"names": ["a"], "limit": 1}}`:     "cannot combine",

		`{"status": 101}`:            "200 to 599",
		`{"status": "200"}`:          "200 to 599",
		`{"status": 304, "body": 1}`: "cannot have a body",
		`{"body": 1, "text": "a"}`:   "more than one",
		`{"base64": "?"}`:            "base64",

		`{"headers": {"a": "1\r\nb: 2"}}`:               "line break",
		`{"headers": {"a": ["1", "\n"]}}`:               "line break",
		`{"headers": {"a": "\u0000"}}`:                  "control character",
		`{"headers": {"a: 1\r\nb": "2"}}`:               "not the name",
		`{"headers": {"a": 1}}`:                         "must be a string",
		`{"headers": {"content-LENGTH": "0"}}`:          "only Paceline",
		`{"headers": {"Transfer-Encoding": "chunked"}}`: "only Paceline",
	} {
		if _, err := parse(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestAReplyFitsUpToEachLimit(t *testing.T) {
	quoted := func(size int) string { return `"` + strings.Repeat("x", size) + `"` }
	list := func(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }

	for n, c := range []struct {
		limit int
		reply func(n int) string
	}{
		{durablekeys.MaxStoredResponse, func(n int) string { return `{"text":` + quoted(n) + `}` }},
		{durablekeys.MaxResponseHeaders, func(n int) string { return `{"headers":{"a":` + quoted(n-1) + `}}` }},
		{durablekeys.MaxResponseFields, func(n int) string { return `{"headers":{"a":` + list(`"1"`, n) + `}}` }},
		{durablekeys.MaxValue, func(n int) string { return `{"values":{"a":` + quoted(n-2) + `}}` }},
		{durablekeys.MaxSend, func(n int) string { return `{"send":` + list(`{"to":"b"}`, n) + `}` }},
		{durablekeys.MaxMessage, func(n int) string { return `{"send":[{"to":"b","body":` + quoted(n-2) + `}]}` }},
		{durablekeys.MaxKey, func(n int) string { return `{"send":[{"to":` + quoted(n) + `}]}` }},
		{durablekeys.MaxNames, func(n int) string { return `{"read":{"names":` + list(`"a"`, n) + `}}` }},
	} {
		_, atLimit := parse(c.reply(c.limit))
		if _, beyond := parse(c.reply(c.limit + 1)); atLimit != nil || beyond == nil {
			t.Errorf("limit %d: at it %v, and beyond it %v", n, atLimit, beyond)
		}
	}
}

func TestAReplyMustFitWhatItsTurnHasSeen(t *testing.T) {
	usual := entries.View{Values: []entries.Text{{Name: "a", JSON: `[1, 2]`}}, Alarm: time.Date(2027, 1, 3, 10, 0, 0, 0, time.UTC)}
	full := entries.View{Folders: []string{"f/"}}
	for n := range durablekeys.MaxReadValues - 1 {
		full.Values = append(full.Values, entries.Text{Name: fmt.Sprintf("%05d", n), JSON: "1"})
	}
	pages := make([][]byte, durablekeys.MaxReads)

	for _, c := range []struct {
		view      entries.View
		onlyReads bool
		reply     string
		want      string
	}{
		{usual, true, `{"values": {"a": [1,2], "b": null}, "alarm": "2027-01-03T10:00:00.000Z"}`, ""},
		{usual, true, `{"values": {"a": null}}`, "cannot change"},
		{usual, true, `{"values": {"f/1": null}}`, "cannot change"},
		{usual, true, `{"cancelAlarm": true}`, "cannot change"},
		{usual, true, `{"send": [{"to": "b"}]}`, "cannot change"},

		{full, false, `{"values": {"00000": null, "g/1": 1, "g/2": 1, "f/1": 1, "h/1": null}}`, ""},
		{full, false, `{"values": {"a": 1}}`, "names with a slash"},
		{full, false, `{"values": {"g/1": 1}}`, "names with a slash"},

		{entries.View{IsTooLarge: true}, false, `{"values": {"a": 1}}`, "must be a read"},
		{entries.View{IsTooLarge: true, Results: pages, HasPage: true}, false, `{"values": {"a": 1}}`, ""},
		{entries.View{Results: pages[1:]}, true, `{"read": {"limit": 1}}`, ""},
		{entries.View{Results: pages}, true, `{"read": {"limit": 1}}`, "after 8 reads"},
	} {
		r, err := parse(c.reply)
		if err == nil {
			err = r.Fit(&c.view, c.onlyReads)
		}
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %v, want %q", c.reply, err, c.want)
		}
	}
}
