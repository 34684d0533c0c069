package cli_test

import (
	"context"
	"errors"
	"io"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// timedLog has a line of unknown time and two with times. Read forward, it comes four bytes at a time.
type timedLog struct {
	// breaksAt is an offset from which reads fail, if it is not 0.
	breaksAt int64
}

const timedText = "no time\nat noon\none hour later\n"

var logNoon = time.Date(2020, 5, 1, 12, 0, 0, 0, time.UTC)

func (l timedLog) Logs(_ context.Context, _ string, q httpapi.LogQuery) (httpapi.LogChunk, error) {
	if l.breaksAt > 0 && q.Offset >= l.breaksAt {
		return httpapi.LogChunk{}, errors.New("the node is gone")
	}

	end := int64(len(timedText))
	from := max(0, q.Offset)
	if q.Since.After(logNoon) {
		from = max(from, 16)
	}
	to := end
	if q.Offset >= 0 {
		to = min(end, from+4)
	}

	chunk := httpapi.LogChunk{Data: []byte(timedText[from:to]), Next: to, Ended: from == end}
	if q.Timestamps {
		chunk.Times = []httpapi.LogTime{{Offset: 8, At: logNoon}, {Offset: 16, At: logNoon.Add(time.Hour)}}
	}
	return chunk, nil
}

// serveLog returns the endpoint of a node whose instances all have one log.
func serveLog(t *testing.T, log httpapi.LogSource) string {
	t.Helper()
	cluster := httpapitest.New("n1")
	httpapitest.Web(cluster)
	s, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: cluster, Status: cluster.Status, Open: httpapitest.Open, Logs: log})
	if err != nil {
		t.Fatal(err)
	}

	s.Start()
	server := httptest.NewServer(s)
	t.Cleanup(func() {
		_ = s.Shutdown(context.Background())
		server.Close()
	})
	return server.URL
}

func runLogs(t *testing.T, endpoint, args string) (string, int) {
	t.Helper()
	var out strings.Builder
	root := cli.New(cli.Options{Out: &out, Err: io.Discard, Env: func(string) string { return "" }})
	code := cli.Run(t.Context(), root, append(strings.Fields(args), "--endpoint", endpoint))
	return out.String(), code
}

func TestLogsSinceAndTimestamps(t *testing.T) {
	const (
		last    = "2020-05-01T13:00:00.000Z one hour later\n"
		stamped = "- no time\n2020-05-01T12:00:00.000Z at noon\n" + last
	)
	endpoint := serveLog(t, timedLog{})
	for args, want := range map[string]string{
		"logs 000001":              timedText,
		"logs 000001 --timestamps": stamped,
		"logs 000001 --since 1960-01-01 --timestamps":        stamped,
		"logs 000001 --since 2020-01-01 --timestamps -f":     stamped,
		"instance logs 000001 --since 10m":                   "one hour later\n",
		"logs 000001 --since 10m --tail 5 --timestamps":      last,
		"logs web --since 2020-05-01T12:30:00Z --timestamps": "000001 n1 | " + last + "000002 n1 | " + last,
	} {
		if got, code := runLogs(t, endpoint, args); got != want || code != exit.OK {
			t.Errorf("%s: exit code %d and %q, want %q", args, code, got, want)
		}
	}

	if _, code := runLogs(t, endpoint, "logs web --since yesterday"); code != exit.Usage {
		t.Errorf("a bad time: exit code %d", code)
	}
	if got, code := runLogs(t, serveLog(t, timedLog{breaksAt: 8}), "logs 000001 --since 2020-01-01"); code == exit.OK {
		t.Errorf("a part of the log passed for the whole: %q", got)
	}
}

func TestLogOffsetsDoNotCountTimestamps(t *testing.T) {
	c, err := client.New(client.Config{Endpoints: []string{serveLog(t, timedLog{})}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	for _, o := range []client.LogOptions{
		{Timestamps: true}, {Timestamps: true, Follow: true, Offset: 3}, {Since: logNoon.Add(time.Minute)},
	} {
		log, err := c.InstanceLogs(t.Context(), httpapitest.InstanceID(1), o)
		if err != nil {
			t.Fatal(err)
		}

		_, err = io.Copy(io.Discard, log)
		if err = errors.Join(err, log.Close()); err != nil || log.Offset != int64(len(timedText)) {
			t.Errorf("%+v: offset %d, %v", o, log.Offset, err)
		}
	}
}
