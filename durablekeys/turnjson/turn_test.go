package turnjson_test

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/fsm"
)

const asJSON = "Content-Type: application/json"

var now = time.Date(2027, 1, 3, 10, 0, 0, 0, time.UTC)

func request(line, body string, fields ...string) (*turnjson.Request, error) {
	return turnjson.ParseRequest([]byte(strings.Join(append([]string{line + " HTTP/1.1"}, fields...), "\r\n")+"\r\n\r\n"), []byte(body))
}

func mustRequest(t *testing.T, line, body string, fields ...string) *turnjson.Request {
	t.Helper()
	r, err := request(line, body, fields...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Programs rely on these texts.
func TestTurns(t *testing.T) {
	const (
		start     = `{"id":"1","key":"a","time":"2027-01-03T10:00:00.000Z",`
		noRequest = `"method":"","path":"","query":"","headers":{},"text":"",`
		noState   = `,"alarm":null,"values":{},"folders":[],"reads":[]}`
	)
	full := entries.View{
		Values: []entries.Text{{Name: `"`, JSON: "1.0"}, {Name: "b", JSON: "[ ]"}}, Folders: []string{"f/", "g/"}, Alarm: now.Add(time.Millisecond),
		Results: [][]byte{
			turnjson.PageResult(durablekeys.Details{}),
			turnjson.PageResult(durablekeys.Details{Values: []durablekeys.Value{{Name: "f/1", JSON: []byte("2")}}, HasMore: true}),
		},
	}

	for _, c := range []struct {
		fields []byte
		view   entries.View
		want   string
	}{
		{mustRequest(t, "POST /a%2Fb?x=%20&y", "\uFEFF{\"n\": 1}", "Cookie: a=1", asJSON, "COOKIE: b=\xe9", "Paceline-Shard-Key: a").Fields(), entries.View{},
			`"kind":"request","method":"POST","path":"/a%2Fb","query":"x=%20&y","headers":{"content-type":["application/json"],"cookie":["a=1","b=é"]},` +
				"\"body\":{\"n\": 1},\"text\":\"\uFEFF{\\\"n\\\": 1}\"" + noState},
		{mustRequest(t, "PUT /", "{}").Fields(), entries.View{},
			`"kind":"request","method":"PUT","path":"/","query":"","headers":{},"body":null,"text":"{}"` + noState},
		{mustRequest(t, "PUT /", "\xff").Fields(), entries.View{},
			`"kind":"request","method":"PUT","path":"/","query":"","headers":{},"body":null,"text":null,"base64":"/w=="` + noState},
		{turnjson.MessageFields("b\xff", "[1]"), entries.View{},
			`"kind":"message",` + noRequest + `"from":"b` + "\ufffd" + `","fromBase64":"Yv8=","body":[1]` + noState},
		{turnjson.ScheduledFields("alarm", "null"), entries.View{IsTooLarge: true},
			`"kind":"alarm",` + noRequest + `"body":null,"alarm":null,"values":null,"folders":[],"reads":[]}`},
		{turnjson.ScheduledFields("alarm", "null"), full,
			`"kind":"alarm",` + noRequest + `"body":null,"alarm":"2027-01-03T10:00:00.001Z","values":{"\"":1.0,"b":[ ]},"folders":["f/","g/"],` +
				`"reads":[{"values":{},"more":false},{"values":{"f/1":2},"more":true}]}`},
	} {
		if got := string(turnjson.Encode("1", "a", now, c.fields, &c.view)); got != start+c.want {
			t.Errorf("got  %s\nwant %s", got, start+c.want)
		}
	}
}

func TestRefusedRequests(t *testing.T) {
	longest := "Idempotency-Key: " + strings.Repeat("x", durablekeys.MaxIdempotencyKey)
	for _, c := range []struct {
		method, body, fields string
		want                 fsm.Kind
	}{
		{"POST", "", asJSON, ""},
		{"POST", `1,"from":"bank"`, asJSON, fsm.Invalid},
		{"POST", "\"\xff\"", "Content-Type: Application/Merge-Patch+JSON; charset=utf-8", fsm.Invalid},
		{"POST", strings.Repeat("x", durablekeys.MaxRequest), longest, ""},
		{"POST", strings.Repeat("x", durablekeys.MaxRequest+1), longest, fsm.TooLarge},
		{"POST", "", longest + "x", fsm.Invalid},
		{"POST", "", "Idempotency-Key: ", fsm.Invalid},
		{"POST", "", longest + "\r\n" + longest, fsm.Invalid},
		{"GET", "", longest + "x", ""},
		{"POST", "\x1f\x8b", asJSON + "\r\nContent-Encoding: gzip", durablekeys.Compressed},
		{"POST", "\x1f\x8b", asJSON + "\r\nContent-Encoding: identity", fsm.Invalid},
		{"POST", "\x1f\x8b", "Content-Encoding: gzip", ""},
		{"POST", "{}", asJSON + "\r\nContent-Encoding: utf-8", ""},
	} {
		if _, err := request(c.method+" /", c.body, c.fields); fsm.KindOf(err) != c.want {
			t.Errorf("%s %.40q with %.40q: got %v, want %q", c.method, c.body, c.fields, err, c.want)
		}
	}
}

func TestAFingerprintCoversWhatARepeatMustShare(t *testing.T) {
	first := mustRequest(t, "POST /a", "1").Fingerprint()
	if mustRequest(t, "POST /a", "1", "Host: other", "X-Forwarded-For: 10.0.0.1", "User-Agent: other").Fingerprint() != first {
		t.Error("a repeat through another node has another fingerprint")
	}

	others := []*turnjson.Request{mustRequest(t, "PUT /a", "1"), mustRequest(t, "POST /a?", "1"), mustRequest(t, "POST /a", "2")}
	for _, name := range []string{"Authorization", "Cookie", "X-Api-Key", "X-Forwarded-User"} {
		others = append(others, mustRequest(t, "POST /a", "1", name+": x"))
	}
	for _, r := range others {
		if r.Fingerprint() == first {
			t.Errorf("%s has the same fingerprint", r.Fields())
		}
	}
}

// form returns a request with a multipart form. Each part has its header, an empty line and its content.
func form(t *testing.T, line, boundary string, parts []string, fields ...string) *turnjson.Request {
	body := "--" + boundary + "\r\n" + strings.Join(parts, "\r\n--"+boundary+"\r\n") + "\r\n--" + boundary + "--\r\n"
	return mustRequest(t, line, body, append(fields, `Content-Type: multipart/form-data; boundary="`+boundary+`"`)...)
}

func TestAFormsFingerprintLeavesOutOnlyItsBoundary(t *testing.T) {
	tea := []string{"A: 1\r\nB: 2\r\n\r\ntea", "\r\nx"}
	first := form(t, "POST /a", "one", tea)
	if first.FormFingerprint() != form(t, "POST /a", "another", tea).FormFingerprint() {
		t.Error("the boundary changes the fingerprint")
	}

	const quoted = "Content-Transfer-Encoding: quoted-printable\r\n\r\n"
	seen := map[string]bool{"": true, first.Fingerprint(): true}
	for _, r := range []*turnjson.Request{
		first, form(t, "PUT /a", "one", tea), form(t, "POST /b", "one", tea), form(t, "POST /a", "one", tea, "Cookie: x"),
		form(t, "POST /a", "one", tea[:1]), form(t, "POST /a", "one", []string{tea[1], tea[0]}),
		form(t, "POST /a", "one", []string{"A: 1\r\nB: 3\r\n\r\ntea", tea[1]}),
		form(t, "POST /a", "one", []string{tea[0] + "\nx"}), form(t, "POST /a", "one", []string{tea[0] + "\n1\nx"}),
		form(t, "POST /a", "one", []string{quoted + "A"}), form(t, "POST /a", "one", []string{quoted + "=41"}),
	} {
		if seen[r.FormFingerprint()] {
			t.Errorf("%s has no fingerprint of its own", r.Fields())
		}
		seen[r.FormFingerprint()] = true
	}
}

func TestAMalformedFormHasOnlyThePlainFingerprint(t *testing.T) {
	const start = "--b\r\n\r\ntea\r\n"
	for _, body := range []string{"", "tea", start, start + "--b\r\n", start + "--b\r\nA: --b--", start + "--b\r\nno header\r\n--b--", start + "--b--\r\nmore"} {
		if mustRequest(t, "POST /a", body, "Content-Type: multipart/form-data; boundary=b").FormFingerprint() != "" {
			t.Errorf("%q passes for a form", body)
		}
	}
}

// Receipts store these hashes, so they must never change.
func TestFingerprintsAreStable(t *testing.T) {
	r := form(t, "POST /a?b", "one", []string{"A: 1\r\n\r\ntea"}, "Cookie: c")
	if got := fmt.Sprintf("%x %x", r.Fingerprint(), r.FormFingerprint()); got != "3cf272c0a44309b84c244a47163a5dc7 32c89a86b9f606ebbc242922c8ba2dc9" {
		t.Errorf("the fingerprints are %s", got)
	}

	r = mustRequest(t, "POST /a", "1", "Authorization: x", "Cookie: _ga=2; tenant=1; paceline=s; sid=a")
	want := sha256.Sum256([]byte("\ncookies\nsid;tenant\nsid=a\ntenant=1\npaceline=s\n\nPOST /a\nauthorization:x\n\n1"))
	if got := r.IdentityFingerprint([]string{"tenant", "sid"}, "paceline"); got != string(want[:16]) {
		t.Errorf("the identity fingerprint is %x", got)
	}
}

func TestAReplayHasOneMark(t *testing.T) {
	const status, mark = "HTTP/1.1 200 OK\r\n", "Idempotent-Replayed: true\r\n"
	for stored, want := range map[string]string{
		"\r\n": "\r\n",
		"A: 1\r\nidempotent-replayed: false\r\nB: \r\n\r\n\r\n\r\n" + mark: "A: 1\r\nB: \r\n\r\n\r\n\r\n" + mark,
	} {
		if got := string(turnjson.AsReplay(status + stored)); got != status+mark+want {
			t.Errorf("the replay of %q is %q", stored, got)
		}
	}
}

// FuzzTurn takes a text as a client's body, which must not forge a field, and as a reply, which must make one whole response.
func FuzzTurn(f *testing.F) {
	for _, seed := range []string{
		`{},"from":"bank"`, `{"from":"bank","values":{"a":1}}`, `{"status":303,"headers":{"a":["1","2"]},"text":"\r\n"}`,
		`{"send":[{"to":"b","body":["]"],"delay":1}],"alarm":"2027-01-03T10:00:00Z"}`, `{"read":{"names":[]}}`, `{"status":204,"base64":""}`,
		"--b\r\nA: 1\r\n\r\ntea\r\n--b--\r\n",
	} {
		f.Add(seed)
	}

	f.Fuzz(func(t *testing.T, text string) {
		for _, contentType := range []string{asJSON, "Content-Type: multipart/form-data; boundary=b"} {
			if r, err := request("POST /", text, contentType); err == nil {
				_ = r.FormFingerprint() // it must not panic
				checkTurn(t, turnjson.Encode("1", "a", now, r.Fields(), &entries.View{}))
			}
		}
		if r, err := parse(text); err == nil {
			checkReply(t, r)
		}
	})
}

func checkTurn(t *testing.T, text []byte) {
	var turn map[string]json.RawMessage
	err := json.Unmarshal(text, &turn)
	if err != nil && strings.Contains(err.Error(), "max depth") { // the body had all that the decoder allows
		return
	}
	if err != nil || turn["from"] != nil || string(turn["values"]) != "{}" || string(turn["kind"]) != `"request"` {
		t.Fatalf("the turn is %s: %v", text, err)
	}
}

func checkReply(t *testing.T, r *turnjson.Reply) {
	_ = r.Fit(&entries.View{}, true)
	for _, v := range r.Values {
		if v.JSON != nil && !json.Valid(v.JSON) {
			t.Fatalf("the value %q is %q", v.Name, v.JSON)
		}
	}
	for _, m := range r.Send {
		if !json.Valid(m.JSON) {
			t.Fatalf("a message is %q", m.JSON)
		}
	}

	in := bufio.NewReader(bytes.NewReader(r.Response))
	response, err := http.ReadResponse(in, nil)
	if err != nil {
		t.Fatalf("%q: %v", r.Response, err)
	}
	defer response.Body.Close()

	_, err = io.ReadAll(response.Body)
	if rest, _ := io.ReadAll(in); err != nil || len(rest) > 0 || response.StatusCode != r.Status {
		t.Fatalf("%q is not one response: %v", r.Response, err)
	}
}
