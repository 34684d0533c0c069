package cli_test

import (
	"context"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// advanceWatch is the command "watch GROUP STATE [OUTCOME]". It moves a watch on as the reconciler does.
func advanceWatch(ts *testscript.TestScript, _ bool, args []string) {
	clusterOf(ts).AdvanceWatch(args[0], fsm.WatchState(args[1]), append(args, "")[2])
}

// reactingWriter calls react when a command says that it waits for the watch.
type reactingWriter struct {
	text  strings.Builder
	react func()
}

func (w *reactingWriter) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "watching web v2 until") {
		w.react()
	}
	return w.text.Write(line)
}

// TestWaitWatch ends a watch while a command waits for it. Deploy and apply find their version already running, as
// when a pipeline is run again.
func TestWaitWatch(t *testing.T) {
	type cluster = *httpapitest.Cluster
	const group = "kind: group\nname: web\ntemplate: web\nminSize: 0\nmaxSize: 1000\n"

	rollBack := func(c cluster, _ func()) {
		c.AdvanceWatch("web", fsm.WatchComparing, "")
		c.AdvanceWatch("web", fsm.WatchRolledBack, "errors")
		done := fsm.RolloutProgress{State: fsm.RolloutSucceeded}
		c.Must(fsm.AdvanceRollout{Group: "web", Revision: fsm.AnyRevision, Term: fsmtest.Term, RolloutProgress: done})
	}
	pass := func(c cluster, _ func()) { c.AdvanceWatch("web", fsm.WatchPassed, "") }
	restart := func(c cluster, _ func()) { c.Must(fsm.RestartGroup{Group: "web"}) }
	interrupt := func(_ cluster, cancel func()) { cancel() }

	for _, c := range []struct {
		command string
		event   func(c cluster, cancel func())
		code    int
		says    string
	}{
		{"rollout status web", pass, 0, "web v2 passed its watch"},
		{"rollout status web", restart, 5, "the watch of web v2 ended early: rollout 3"},
		{"rollout status web", interrupt, 3, "the watch continues; to wait for its end"},
		{"deploy web", rollBack, 1, "rolled back to v1"},
		{"apply -f -", rollBack, 1, "web v2 was rolled back after its rollout"},
	} {
		t.Run(c.command, func(t *testing.T) {
			state := httpapitest.New("n1")
			state.Group("web", nil)
			state.BeginWatch("web")

			s, err := httpapi.New(httpapi.Config{Node: "n1", Cluster: state, Status: state.Status, Open: httpapitest.Open})
			if err != nil {
				t.Fatal(err)
			}
			s.Start()
			server := httptest.NewServer(s)
			defer server.Close()
			defer func() { _ = s.Shutdown(context.Background()) }()

			ctx, cancel := context.WithTimeout(t.Context(), 3*patience)
			defer cancel()
			out := &reactingWriter{react: func() { c.event(state, cancel) }}
			root := cli.New(cli.Options{In: strings.NewReader(group), Out: out, Err: out, Env: func(string) string { return "" }})
			code := cli.Run(ctx, root, append(strings.Fields(c.command), "--wait-watch", "--endpoint", server.URL))

			if code != c.code || !strings.Contains(out.text.String(), c.says) {
				t.Errorf("exit code %d, want %d and %q:\n%s", code, c.code, c.says, out.text.String())
			}
		})
	}
}
