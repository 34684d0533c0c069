package sample

import (
	"crypto/subtle"
	"encoding/json"
	"net/http"
)

// openingBalance is that of an account without values.
const openingBalance = 100

// turn is what Paceline posts to a program with turns; see docs/reference/turns.md.
type turn struct {
	Kind, Method string
	Body         json.RawMessage
	Values       account
}

type reply struct {
	Values *account  `json:"values,omitempty"`
	Send   []message `json:"send,omitempty"`
	Status int       `json:"status,omitempty"`
	Body   any       `json:"body,omitempty"`
}

type message struct {
	To   string `json:"to"`
	Body order  `json:"body"`
}

type account struct {
	Balance int64 `json:"balance"`
}

type order struct {
	To     string `json:"to"`
	Amount int64  `json:"amount"`
	// Type is absent from a payment's message. Later releases can set it in messages of other kinds.
	Type string `json:"type,omitempty"`
}

// statement is the response to a client of the bank.
type statement struct {
	account
	Instance string `json:"instance"`
	Node     string `json:"node"`
}

// isFromNode reports whether a turn has the instance's secret. Without one, it refuses only web pages.
func (a *app) isFromNode(r *http.Request) bool {
	if a.turnSecret == "" {
		return r.Header.Get("Origin") == ""
	}
	return subtle.ConstantTimeCompare([]byte(r.Header.Get("Paceline-Shard-Secret")), []byte(a.turnSecret)) == 1
}

// bank replies to a turn of an account.
func (a *app) bank(w http.ResponseWriter, r *http.Request) {
	if !a.isFromNode(r) {
		http.Error(w, "only a node can send a turn", http.StatusForbidden)
		return
	}

	t := turn{Values: account{openingBalance}}
	if err := json.NewDecoder(r.Body).Decode(&t); err != nil || t.Kind == "" {
		http.Error(w, "the bank needs turns; deploy with --shard-key path:2 --turns", http.StatusBadRequest)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(a.handleTurn(t))
}

// handleTurn credits a payment's message, responds to a GET with the balance, and debits a POST.
func (a *app) handleTurn(t turn) reply {
	var o order
	isValid := json.Unmarshal(t.Body, &o) == nil && o.Amount > 0
	balance := t.Values.Balance

	switch {
	case t.Kind == "message" && isValid && o.Type == "":
		return reply{Values: &account{balance + o.Amount}}
	case t.Kind != "request": // an unknown message waits for a version that knows it
		return reply{Status: http.StatusBadRequest}
	case t.Method != http.MethodPost:
		return reply{Body: statement{t.Values, a.who.Instance, a.who.Node}}
	case !isValid || o.To == "" || o.Amount > balance:
		return reply{Status: http.StatusConflict, Body: "cannot pay that"}
	}

	debited := account{balance - o.Amount}
	return reply{Values: &debited, Send: []message{{o.To, order{To: o.To, Amount: o.Amount}}}, Body: statement{debited, a.who.Instance, a.who.Node}}
}
