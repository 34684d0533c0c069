package cli_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
)

// runWithResponse runs a command against a node that has one response to everything.
func runWithResponse(t *testing.T, response, stdin, command string) (stdout, stderr string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, response) }))
	defer server.Close()

	var out, errs bytes.Buffer
	env := map[string]string{"PACELINE_ENDPOINTS": server.URL, "PACELINE_LOGIN_FILE": t.TempDir() + "/login.json"}
	root := cli.New(cli.Options{In: strings.NewReader(stdin), Out: &out, Err: &errs, Env: func(name string) string { return env[name] }})
	if status := cli.Run(t.Context(), root, strings.Fields(command)); status != 0 {
		t.Fatalf("%s: exit code %d: %s", command, status, &errs)
	}
	return out.String(), errs.String()
}

func TestListedKeysStayExact(t *testing.T) {
	const list = `{"items":[{"key":"odd\ufffd\u0000","keyBase64":"b2Rk/wA=","value":"👩\u200d💻 \"\\\u001b\u202e"}]}`

	for output, want := range map[string]string{
		"name":  "odd\xff\x00\n",
		"json":  `"keyBase64": "b2Rk/wA="`,
		"table": `odd\xff\x00   👩` + "\u200d" + `💻 "\\\x1b\u202e`,
	} {
		if got, _ := runWithResponse(t, list, "", "kv list orders -o "+output); !strings.Contains(got, want) {
			t.Errorf("-o %s: got %q, want %q", output, got, want)
		}
	}
}

func TestSecretSetNamesTheEncoding(t *testing.T) {
	for value, want := range map[string]string{
		"\xff\xfep\x00w\x00": "looks like UTF-16",
		"\ufeffpw":           "begins with a byte order mark",
	} {
		_, got := runWithResponse(t, `{}`, value, "secret set db")
		if !strings.Contains(got, want) || !strings.Contains(got, "save it as UTF-8") {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

func TestYAMLQuotesWhatVersion11WouldConvert(t *testing.T) {
	const typed = "NO|yes|On|oFF|y|N|~|=|null|22:22|-1:30:00.5|010|0_8|0b1_0|0x_F|1_000|1.|.5|1.0e+3|-.INF|2026-1-2|2026-13-45|2001-12-14 21:59:43.10 -5"
	const plain = "north|10.0.0.1|127.0.0.1:80|8080:80|30s|v1.2|2026-01-02-rc"

	for quote, texts := range map[string]string{`"`: typed, "": plain} {
		for text := range strings.SplitSeq(texts, "|") {
			got, _ := runWithResponse(t, `{"version":10,"environment":{"`+text+`":"`+text+`"}}`, "", "template get web -o yaml")

			written := quote + text + quote
			if !strings.Contains(got, " "+written+": "+written+"\n") || !strings.Contains(got, "version: 10\n") {
				t.Errorf("%s is written as:\n%s", text, got)
			}
		}
	}
}
