//go:build linux

package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestListenersFollowAnAgent runs testdata/realagent with 5 MB of history. The test plays its model word by word, so a listener
// can only have a word that was streamed.
func TestListenersFollowAnAgent(t *testing.T) {
	t.Parallel()
	full(t)
	tier.RequireProgram(t, "node")
	f, model := backupFleet(t), startMockModel(t)
	f.reachesNewestLevel()
	deployTurns(f, "agent", "testdata/realagent", "--command agent.mjs --handles tasks --handles listeners --env MODEL_URL="+model.url)

	post := func(path, body string, want int) {
		t.Helper()
		if status, text, err := askNode(t.Context(), f.nodes[0], "/sessions/anna/"+path, body); status != want {
			t.Fatalf("%s: got %d %s (%v), want %d", path, status, text, err, want)
		}
	}
	for n := range 25 {
		post(fmt.Sprint("uploads/", n), `{"upload": "`+strings.Repeat("x", 200_000)+`"}`, http.StatusOK)
	}

	l := listenAt(t, dialEvents, f.nodes[1], "/sessions/anna")
	l.expect(t, `{"running": false}`)
	streams := func(call *modelCall, attempt, number int, word string) {
		t.Helper()
		call.words <- word
		l.expect(t, fmt.Sprintf(`{"name": "answer", "attempt": %d, "number": %d, "progress": %q}`, attempt, number, word))
	}

	// The model breaks off, and the second attempt begins again.
	post("1", `{"question": "Tea?"}`, http.StatusAccepted)
	call := model.awaitCall(t, 26)
	streams(call, 1, 1, "No")
	call.words <- modelBreaksOff

	call = model.awaitCall(t, 26)
	streams(call, 2, 1, "Yes, ")
	post("2", `{"question": "Now?"}`, http.StatusConflict)
	streams(call, 2, 2, "please.")
	close(call.words)
	l.expect(t, `{"answer": "Yes, please."}`)

	// A cancelled answer is neither shown any further nor stored.
	post("3", `{"question": "Why?"}`, http.StatusAccepted)
	call = model.awaitCall(t, 28)
	streams(call, 1, 1, "Because")
	post("cancel", `{}`, http.StatusOK)
	l.expect(t, `{"error": "cancelled"}`)
	call.words <- " of the rain."
	close(call.words)

	post("4", `{"question": "Milk?"}`, http.StatusAccepted)
	call = model.awaitCall(t, 29)
	streams(call, 1, 1, "No.")
	close(call.words)
	l.expect(t, `{"answer": "No."}`)
}

// mockModel is a language model whose calls the test answers.
type mockModel struct {
	url   string
	calls chan *modelCall
}

type modelCall struct {
	history []json.RawMessage
	// words are streamed as the response, which ends when the channel is closed.
	words chan string
}

// modelBreaksOff is a word that aborts its response.
const modelBreaksOff = ""

func startMockModel(t *testing.T) *mockModel {
	m := &mockModel{calls: make(chan *modelCall, 10)}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		call := &modelCall{words: make(chan string, 10)}
		_ = json.NewDecoder(r.Body).Decode(&call.history) // awaitCall checks it
		m.calls <- call

		for {
			select {
			case <-t.Context().Done():
				return
			case word, isOpen := <-call.words:
				if !isOpen {
					return
				}
				if word == modelBreaksOff {
					panic(http.ErrAbortHandler)
				}
				_, _ = io.WriteString(w, word)
				_ = http.NewResponseController(w).Flush()
			}
		}
	}))
	t.Cleanup(server.Close)

	m.url = server.URL
	return m
}

// awaitCall returns the next call, whose history must have so many entries.
func (m *mockModel) awaitCall(t *testing.T, entries int) *modelCall {
	t.Helper()
	select {
	case call := <-m.calls:
		if len(call.history) != entries {
			t.Fatalf("the model has got %d entries, want %d", len(call.history), entries)
		}
		return call
	case <-time.After(2 * settleDeadline):
		t.Fatal("the model is not called")
		return nil
	}
}
