// Command go is the bank with typed JSON; see docs/durable-keys.md. Its structs need no omitempty, because a zero value in a
// reply changes nothing.
package main

import (
	"crypto/subtle"
	"encoding/json"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
)

type turn struct {
	Kind   string          `json:"kind"`
	Method string          `json:"method"`
	Body   json.RawMessage `json:"body"` // a client's JSON may have any shape
	Values account         `json:"values"`
}

type reply struct {
	Values *account  `json:"values"`
	Send   []message `json:"send"`
	Status int       `json:"status"`
	Body   any       `json:"body"`
}

type message struct {
	To    string  `json:"to"`
	Body  order   `json:"body"`
	Delay float64 `json:"delay"`
}

type account struct {
	Balance int `json:"balance"`
}

type order struct {
	To     string `json:"to"`
	Amount int    `json:"amount"`
}

func handle(t turn) reply {
	if t.Kind != "request" {
		return receive(t)
	}

	var o order
	err := json.Unmarshal(t.Body, &o)

	switch balance := t.Values.Balance; {
	case t.Method != http.MethodPost:
		return reply{Body: t.Values}
	case err != nil || o.Amount <= 0 || o.Amount > balance:
		return reply{Status: http.StatusConflict, Body: "cannot pay that"}
	default:
		return reply{Values: &account{balance - o.Amount}, Send: []message{{To: o.To, Body: o}}}
	}
}

// receive handles a message from another account. No client can send one.
func receive(t turn) reply {
	var m struct {
		Type   string // a payment has none
		Amount int
	}
	isPayment := json.Unmarshal(t.Body, &m) == nil && m.Type == "" && m.Amount > 0
	if t.Kind != "message" || !isPayment {
		return reply{Status: http.StatusBadRequest} // an unknown message waits for a version that knows it
	}
	return reply{Values: &account{t.Values.Balance + m.Amount}}
}

// isFromNode reports whether a turn has the instance's secret. Without one, as in a debugger, it refuses only web pages.
func isFromNode(r *http.Request) bool {
	secret := os.Getenv("PACELINE_TURN_SECRET")
	if secret == "" {
		return r.Header.Get("Origin") == ""
	}
	return subtle.ConstantTimeCompare([]byte(r.Header.Get("Paceline-Shard-Secret")), []byte(secret)) == 1
}

func serveTurn(w http.ResponseWriter, r *http.Request) {
	if !isFromNode(r) {
		w.WriteHeader(http.StatusForbidden)
		return
	}

	t := turn{Values: account{Balance: 100}} // a new key has no values, and keeps this default
	if err := json.NewDecoder(r.Body).Decode(&t); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	body, err := json.Marshal(handle(t))
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}

	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body)
}

func main() {
	http.HandleFunc("POST /", serveTurn)
	http.HandleFunc("GET /healthz", func(http.ResponseWriter, *http.Request) {})
	log.Fatal(http.ListenAndServe(net.JoinHostPort(os.Getenv("PACELINE_ADDRESS"), os.Getenv("PORT")), nil))
}
