//go:build linux

package e2e_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"

	"github.com/pacelinehq/paceline/durablekeys"
)

// migrationOwner is the name under which the test binary is the program of the tests of migrations.
const migrationOwner = "migrationowner"

// marks are the values of a key of migrationOwner. Each request of an operator adds a character, so a list of the keys shows
// by their sizes how often each was migrated.
type marks struct {
	Marks string `json:"marks"`
}

func (m marks) after(isOperator bool) marks {
	if isOperator {
		m.Marks += "x"
	}
	return m
}

// serveMigrations has both protocols.
func serveMigrations() error {
	storage := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 256}}
	address := net.JoinHostPort(os.Getenv("PACELINE_ADDRESS"), os.Getenv("PORT"))

	return http.ListenAndServe(address, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/missing" {
			http.NotFound(w, r)
			return
		}
		if r.Header.Get(durablekeys.StateHeader) != "" {
			w.WriteHeader(markInStorage(storage, r))
			return
		}

		var turn struct {
			Operator bool
			Values   marks
		}
		if err := json.NewDecoder(r.Body).Decode(&turn); err != nil {
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(map[string]marks{"values": turn.Values.after(turn.Operator)})
	}))
}

// markInStorage reads and writes the key of a request, and returns the status of its response.
func markInStorage(storage *http.Client, r *http.Request) int {
	var state struct {
		Revision uint64 `json:"revision"`
		Values   marks  `json:"values"`
	}
	call := func(method string, body io.Reader) int {
		url := os.Getenv(durablekeys.StateVariable) + r.Header.Get(durablekeys.StateHeader)
		req, _ := http.NewRequestWithContext(r.Context(), method, url, body)
		req.Header.Set("Authorization", "Bearer "+os.Getenv("PACELINE_TOKEN"))
		resp, err := storage.Do(req)
		if err != nil {
			return http.StatusInternalServerError
		}

		text, err := readAll(resp.Body, nil)
		switch {
		case resp.StatusCode == http.StatusMisdirectedRequest:
			return resp.StatusCode
		case err != nil || resp.StatusCode != http.StatusOK || json.Unmarshal(text, &state) != nil:
			return http.StatusInternalServerError
		}
		return http.StatusOK
	}

	if status := call(http.MethodGet, nil); status != http.StatusOK {
		return status
	}
	state.Values = state.Values.after(r.Header.Get(durablekeys.OperatorHeader) != "")
	write, _ := json.Marshal(state)
	return call(http.MethodPost, bytes.NewReader(write))
}
