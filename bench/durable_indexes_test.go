package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestCounterWithIndexes(t *testing.T) {
	for turn, want := range map[string]string{
		`{"key":"c1","method":"POST","values":{"count":4}}`:     `{"values":{"count":5},"body":5}`,
		`{"key":"c1","kind":"question"}`:                        `{"body":0}`,
		`{"key":"q1","method":"POST"}`:                          `{"read":{"key":"c1"}}`,
		`{"key":"q1","method":"POST","reads":[{"status":200}]}`: `{"values":{"count":1},"body":1}`,
		`{"key":"q1","method":"POST","reads":[{"status":404}]}`: `{"status":401}`,
		`{"key":"c1","method":"GET","query":"of=ann"}`:          `{"read":{"index":"by-user","prefix":["ann"],"reverse":true,"limit":50}}`,
		`{"key":"b1","method":"POST"}`: `{"values":{"count":1},"body":1,"index":{"by-user":[{"at":["customer-00000001@mail.example.com.au",1800000000001],` +
			`"body":{"count":1}}],"unpaid":[{"at":["org-1",1800000000001]}]}}`,
	} {
		res := httptest.NewRecorder()
		serveTurns(replyWithIndexes).ServeHTTP(res, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(turn)))
		if got := strings.TrimSpace(res.Body.String()); got != want {
			t.Errorf("%s: got %s, want %s", turn, got, want)
		}
	}
}

func TestAnOrdersEntryHasItsStatedSize(t *testing.T) {
	key, user, created := orderEntry(999_999, 1_000_000)
	if entry := fmt.Sprintf("%s[%q,%d]%s", userIndex, user, created, key); len(entry) != entryBytes {
		t.Errorf("%s has %d bytes", entry, len(entry))
	}
}
