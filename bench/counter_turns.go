package main

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
)

// counterTurn is what the counter reads of a turn.
type counterTurn struct {
	Method, Query string
	Values        counterValues
}

type counterValues struct {
	Count int64 `json:"count"`
}

type counterReply struct {
	Values counterValues    `json:"values,omitzero"`
	Body   int64            `json:"body"`
	Send   []counterMessage `json:"send,omitempty"`
}

type counterMessage struct {
	To string `json:"to"`
}

// countTurn is the whole counter with turns. A POST or a message adds one, and a POST with ?to=KEY also sends that key a message.
func countTurn(turn counterTurn) counterReply {
	count := turn.Values.Count
	if turn.Method == http.MethodGet {
		return counterReply{Body: count}
	}

	count++
	reply := counterReply{Values: counterValues{count}, Body: count}
	if to, isPayment := strings.CutPrefix(turn.Query, "to="); isPayment {
		reply.Send = []counterMessage{{to}}
	}
	return reply
}

// newTurnService serves countTurn.
func newTurnService() http.Handler {
	return serveTurns(func(_ context.Context, turn counterTurn) counterReply { return countTurn(turn) })
}

// serveTurns passes each turn to handle, and responds to health checks.
func serveTurns[Turn, Reply any](handle func(context.Context, Turn) Reply) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("POST /{$}", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Content-Type") == "text/x-paceline-batch" {
			serveBatch(w, r, handle)
			return
		}

		var turn Turn
		if err := json.NewDecoder(r.Body).Decode(&turn); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}

		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(handle(r.Context(), turn))
	})
	return mux
}
