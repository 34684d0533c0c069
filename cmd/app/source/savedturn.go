package source

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/durablekeys/entries"
	"github.com/pacelinehq/paceline/durablekeys/turnjson"
	"github.com/pacelinehq/paceline/internal/input/textfile"
)

// SavedTurn is the content of a file that `paceline durable save-turn` has written.
type SavedTurn struct {
	turnjson.Cause
	// These are the other members on which the validity of a reply depends.
	Key     string
	Values  map[string]json.RawMessage
	Folders []string
	Reads   []json.RawMessage
	Alarm   time.Time

	text []byte
	// handles is that of the program's template.
	handles []string
}

// readSavedTurn reads such a file, which its user may have edited.
func readSavedTurn(path string, handles []string) (*SavedTurn, error) {
	text, err := textfile.ReadFile(path, durablekeys.MaxBody)
	if err != nil {
		return nil, err
	}

	const hint = "paceline durable save-turn GROUP KEY writes one"
	s := &SavedTurn{Values: map[string]json.RawMessage{}, text: bytes.TrimSpace(text), handles: handles}
	if err := json.Unmarshal(text, s); err != nil {
		return nil, exit.Usagef("%s is not a saved turn: %v", path, err).WithHint(hint)
	}
	if s.Key == "" || s.Kind == "" {
		return nil, exit.Usagef("%s is not a saved turn, which is a JSON object with a key and a kind", path).WithHint(hint)
	}
	return s, nil
}

// hasClient reports whether a client or an asking turn gets the turn's response. Any other turn needs a 2xx status.
func (s *SavedTurn) hasClient() bool {
	return slices.Contains([]string{durablekeys.KindRequest, durablekeys.KindOpen, durablekeys.KindFrame, durablekeys.KindQuestion}, s.Kind)
}

// parseReply reads a reply to the turn, with those checks of a node that need no cluster.
func (s *SavedTurn) parseReply(text []byte) (*turnjson.Reply, error) {
	if s.Kind == durablekeys.KindTask {
		return turnjson.ParseTaskReply(withoutProgress(text), time.Now())
	}

	onlyReads := s.Kind == durablekeys.KindRequest && (s.Method == http.MethodGet || s.Method == http.MethodHead)
	maxResponse := durablekeys.MaxStoredResponse
	if onlyReads {
		maxResponse = durablekeys.MaxResponse
	}

	reply, err := turnjson.ParseReply(text, maxResponse)
	if err != nil {
		return nil, err
	}
	if s.Kind == durablekeys.KindQuestion {
		if err := reply.FitQuestion(s.view()); err != nil {
			return nil, err
		}
	}
	return reply, cmp.Or(reply.FitTasks(s.handles, onlyReads), reply.FitListeners(s.handles, s.Kind, s.Listener), reply.Fit(s.view(), onlyReads), reply.Check())
}

// view returns the state that the turn has. Its results are empty, because only their number matters to a reply.
func (s *SavedTurn) view() *entries.View {
	v := &entries.View{Folders: s.Folders, IsTooLarge: s.Values == nil, Results: make([][]byte, len(s.Reads)), HasPage: len(s.Reads) > 0, Alarm: s.Alarm}
	for _, name := range slices.Sorted(maps.Keys(s.Values)) {
		v.Values = append(v.Values, entries.Text{Name: name, JSON: string(s.Values[name])})
	}
	return v
}

// withoutProgress returns the reply that follows a task's lines of progress.
func withoutProgress(response []byte) []byte {
	for line := range bytes.Lines(response) {
		if len(bytes.TrimSpace(line)) > 0 && turnjson.ProgressOf(line) == nil {
			break
		}
		response = response[len(line):]
	}
	return response
}
