package logs_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
)

var onset = time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)

// printed returns a text's lines for each second of a span around the onset, with timestamps. It replaces # with a
// number and @ with an ID, which both change.
func printed(from, to int, text string) (lines []string) {
	for second := from; second < to; second++ {
		stamp := onset.Add(time.Duration(second) * time.Second).Format(time.RFC3339)
		vary := strings.NewReplacer("#", fmt.Sprintf("%4d", second*second%1009), "@", fmt.Sprintf("abcd-%x-7f", uint32(second*7919)))
		for line := range strings.SplitSeq(text, "\n") {
			lines = append(lines, stamp+" "+vary.Replace(line)+"\n")
		}
	}
	return lines
}

// merged returns one log of several parts, by time.
func merged(parts ...[]string) []string {
	lines := slices.Concat(parts...)
	slices.SortStableFunc(lines, func(a, b string) int {
		return strings.Compare(a[:len("2027-01-09T12:00:00")], b[:len("2027-01-09T12:00:00")])
	})
	return lines
}

func untimed(lines []string) []string {
	for k, line := range lines {
		_, text, _ := strings.Cut(line, " ")
		lines[k] = "- " + text
	}
	return lines
}

// serveLogs serves the logs of the instances "0", "1" and so on. It refuses a nil log, and never responds for "away".
func serveLogs(t *testing.T, all ...[]string) *client.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id, err := strconv.Atoi(strings.Split(r.URL.Path, "/")[3])
		if err != nil {
			<-r.Context().Done()
			return
		}

		lines := slices.Clone(all[id])
		if lines == nil {
			w.WriteHeader(http.StatusForbidden)
		}
		if since, err := strconv.ParseInt(r.FormValue("since"), 10, 64); err == nil {
			first := time.UnixMilli(since).UTC().Format(time.RFC3339)
			lines = slices.DeleteFunc(lines, func(line string) bool { return line[0] != '-' && line < first })
		}
		if r.FormValue("offset") == "" {
			tail, _ := strconv.Atoi(r.FormValue("tail"))
			lines = lines[max(0, len(lines)-tail):]
		}
		_, _ = io.WriteString(w, strings.Join(lines, ""))
	}))
	t.Cleanup(server.Close)

	c, err := client.New(client.Config{Endpoints: []string{server.URL}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFrequentLine(t *testing.T) {
	const (
		access    = "request @ took # ms error=nil\nresponse @ has # bytes"
		noFiles   = "accept: Too many open files"
		noName    = "socket.gaierror: Temporary failure in name resolution"
		traceback = "--------\nException in request #\nTraceback (most recent call last):\n  raise error from #\n  raise error from #\n" + noName + "\n--------"
	)
	chatty := printed(-600, 60, access)

	for name, c := range map[string]struct {
		logs [][]string
		want string
	}{
		"beside a chatty log":     {[][]string{merged(chatty, printed(0, 5, noFiles))}, "5 times, new: " + noFiles},
		"before the onset":        {[][]string{merged(chatty, printed(-20, 5, noFiles))}, "25 times, new: " + noFiles},
		"a traceback's cause":     {[][]string{merged(chatty, printed(0, 9, traceback))}, "9 times, new: " + noName},
		"an error before others":  {[][]string{merged(chatty, printed(0, 50, "retrying"), printed(0, 5, noFiles))}, "5 times, new: " + noFiles},
		"the most frequent":       {[][]string{merged(chatty, printed(0, 9, noName), printed(10, 15, noFiles))}, "9 times, new: " + noName},
		"a line that is no error": {[][]string{merged(chatty, printed(0, 5, "waiting for the pool"))}, "5 times, new: waiting for the pool"},
		"no access line":          {[][]string{merged(chatty, printed(0, 50, `"GET / HTTP/1.1" 500 Internal Server Error`))}, ""},
		"nothing new":             {[][]string{merged(chatty, printed(-600, 60, "login failed"))}, ""},
		"a single line":           {[][]string{merged(chatty, printed(0, 1, noFiles))}, ""},
		"also an hour ago":        {[][]string{merged(printed(-3600, -3590, noFiles), printed(0, 5, noFiles))}, "5 times, new: " + noFiles},
		"a tail after the onset":  {[][]string{merged(printed(-600, 900, access+"\nlogin failed"), printed(890, 895, noFiles))}, "5 times, new: " + noFiles},
		"a replaced instance":     {[][]string{printed(10, 60, access), merged(chatty, printed(0, 5, "waiting"))}, "5 times, new: waiting"},
		"added instances":         {[][]string{merged(chatty), printed(9, 10, "listening on :#"), printed(10, 11, "listening on :#")}, ""},
		"only young instances":    {[][]string{merged(printed(10, 60, access), printed(10, 15, noFiles))}, "5 times: " + noFiles},
		"no timestamps":           {[][]string{untimed(merged(chatty, printed(0, 5, noFiles)))}, "5 times: " + noFiles},
		"no timestamps, no error": {[][]string{untimed(merged(chatty))}, ""},
		"a few instances":         {slices.Repeat([][]string{merged(chatty, printed(0, 5, noFiles))}, 9), "15 times, new: " + noFiles},
		"no right to read logs":   {[][]string{nil}, ""},
		"control characters":      {[][]string{printed(0, 2, "\x1b[31mfailed\x1b[0m\x1b[2J\rok")}, `2 times: failed\u001b[2J\rok`},
		"a long line":             {[][]string{printed(0, 2, strings.Repeat("failed", 9000))}, "2 times: " + strings.Repeat("failed", 50)},
	} {
		var ids []string
		for id := range c.logs {
			ids = append(ids, strconv.Itoa(id))
		}

		got := ""
		if line := logs.ReadFrequentLine(t.Context(), serveLogs(t, c.logs...), ids, onset); line != nil {
			got = line.String()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestFrequentLineGoesWithoutANodeThatIsAway(t *testing.T) {
	c := serveLogs(t, printed(0, 5, "connection refused"))
	if line := logs.ReadFrequentLine(t.Context(), c, []string{"away", "0"}, time.Time{}); line == nil || line.Count != 5 {
		t.Errorf("got %v", line)
	}
}
