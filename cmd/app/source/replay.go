package source

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/durablekeys/turns"
)

// PrepareReplay reads a saved turn for the program, which must have turns. It must not be called while the program runs.
func (p *Program) PrepareReplay(path string) (*SavedTurn, error) {
	template := &p.watcher.project.template
	if !template.Turns {
		return nil, exit.Usagef("the program of group %s has no turns", p.group).WithHint("its template needs `turns: true`")
	}
	return readSavedTurn(path, template.Handles)
}

// Replay posts a saved turn to the program once that runs, and prints what the reply would change. The turn passes only the
// relay, so nothing is committed. It returns an error if the turn fails.
func (p *Program) Replay(ctx context.Context, saved *SavedTurn) error {
	reply, err := p.post(ctx, saved)
	if err != nil {
		return err
	}
	if reply.Read != nil {
		return errors.New("the program replies with a read whose result the saved turn does not have; add it to the file's list reads")
	}

	o := turns.Outcome{Key: saved.Key, Cause: saved.Cause, Fields: saved.text[1:], Status: reply.Status, Response: reply.Response}
	hasFailed := reply.Status >= http.StatusInternalServerError || (reply.Status >= http.StatusMultipleChoices && !saved.hasClient())
	if !hasFailed {
		o.Effects, o.Ending = reply.Effects, string(reply.Result)
	}
	if reply.Error != "" {
		o.Ending, o.GaveUp = reply.Error, true
	}
	p.terminal.printLine(turnLine(o))

	switch {
	case o.GaveUp:
		return errors.New("the saved task has given up")
	case hasFailed:
		return fmt.Errorf("the saved turn has failed with status %d: %s", reply.Status, firstLineOfBody(reply.Response))
	}
	p.terminal.say("the saved turn has succeeded, and nothing was committed")
	return nil
}

// post sends a turn through the relay, which makes a reply of any failure of the program.
func (p *Program) post(ctx context.Context, saved *SavedTurn) (*turnjson.Reply, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/", bytes.NewReader(saved.text))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set(durablekeys.TurnSecretHeader, p.turnSecret)
	request.Header.Set("User-Agent", "paceline-turn")
	if !saved.hasClient() {
		request.Header.Set("User-Agent", "paceline-"+saved.Kind)
	}

	response := &recorder{header: http.Header{}}
	p.relay.ServeHTTP(response, request)
	if ctx.Err() != nil {
		return nil, errors.New("the replay was interrupted")
	}

	reply, err := saved.parseReply(response.Bytes())
	if err != nil {
		return nil, fmt.Errorf("the program's reply is not valid: %s", durablekeys.MessageOf(err))
	}
	return reply, nil
}

// recorder keeps the body of the relay's response.
type recorder struct {
	bytes.Buffer
	header http.Header
}

// Header implements [http.ResponseWriter].
func (r *recorder) Header() http.Header { return r.header }

// WriteHeader implements [http.ResponseWriter]. The relay responds to a turn with no status but 200.
func (r *recorder) WriteHeader(int) {}

// Flush implements [http.Flusher].
func (r *recorder) Flush() {}
