package logs_test

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/logs"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

// breakingLog is a transport that serves a log, and breaks off after each line but the last.
type breakingLog string

func (l breakingLog) RoundTrip(r *http.Request) (*http.Response, error) {
	offset, _ := strconv.Atoi(r.URL.Query().Get("offset"))
	line, rest, _ := strings.Cut(string(l[offset:]), "\n")

	var body io.Reader = strings.NewReader(line + "\n")
	if rest != "" {
		body = io.MultiReader(body, iotest.ErrReader(io.ErrUnexpectedEOF))
	}
	header := http.Header{}
	header.Set(client.HeaderLogOffset, strconv.Itoa(offset))
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(body), Request: r}, nil
}

func TestAFollowedLogContinuesAfterABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const log = "one\ntwo\nthree\n"
		c, err := client.New(client.Config{Token: "t", HTTP: &http.Client{Transport: breakingLog(log)}})
		if err != nil {
			t.Fatal(err)
		}

		var printed strings.Builder
		out := output.New(&printed, io.Discard, func(string) string { return "" }, time.Now)
		out.Format = "table"
		if err := logs.PrintInstance(t.Context(), out, c, "i1", client.LogOptions{Follow: true}); err != nil || printed.String() != log {
			t.Errorf("it has printed %q, and returned %v", printed.String(), err)
		}
	})
}
