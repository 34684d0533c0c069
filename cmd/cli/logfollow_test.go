package cli_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// onceFailingLog has two lines. The first read of the second one fails.
type onceFailingLog struct{ hasFailed atomic.Bool }

func (l *onceFailingLog) Logs(_ context.Context, _ string, q httpapi.LogQuery) (httpapi.LogChunk, error) {
	switch {
	case q.Offset < 4:
		return httpapi.LogChunk{Data: []byte("one\n"), Next: 4}, nil
	case !l.hasFailed.Swap(true):
		return httpapi.LogChunk{}, errors.New("the node is gone")
	case q.Offset == 4:
		return httpapi.LogChunk{Data: []byte("two\n"), Next: 8}, nil
	}
	return httpapi.LogChunk{Next: 8, Ended: true}, nil
}

func TestAFollowedLogOutlastsAFailureOfItsSource(t *testing.T) {
	var stdout, stderr strings.Builder
	root := cli.New(cli.Options{Out: &stdout, Err: &stderr, Env: func(string) string { return "" }})

	code := cli.Run(t.Context(), root, []string{"instance", "logs", httpapitest.InstanceID(1), "-f", "-e", serveLog(t, &onceFailingLog{})})
	if code != exit.OK || stdout.String() != "one\ntwo\n" {
		t.Errorf("exit code %d with the log %q and the errors %q", code, &stdout, &stderr)
	}
}
