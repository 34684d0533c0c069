package sample_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
)

func TestBankRepliesToTurns(t *testing.T) {
	r := start(t)
	const post, refused = `"kind":"request","method":"POST",`, `{"status":409,"body":"cannot pay that"}`

	for turn, want := range map[string]string{
		`{"kind":"request","method":"GET","values":{}}`:                      `{"body":{"balance":100,"instance":"i1","node":"n1"}}`,
		`{"kind":"message","body":{"to":"ben","amount":5,"type":"receipt"}}`: `{"status":400}`,
		`{"kind":"message","body":"hello"}`:                                  `{"status":400}`,
		`{` + post + `"body":{"to":"ben","amount":5,"type":"receipt"}}`:      `{"values":{"balance":95},"send":[{"to":"ben","body":{"to":"ben","amount":5}}],`,
		`{"kind":"message","body":{"amount":5},"values":{"balance":0}}`:      `{"values":{"balance":5}}`,
		`{` + post + `"body":{"to":"ben","amount":5}}`:                       `{"values":{"balance":95},"send":[{"to":"ben","body":{"to":"ben","amount":5}}],`,
		`{` + post + `"body":{"to":"ben","amount":101}}`:                     refused,
		`{` + post + `"body":{"to":"ben","amount":-1}}`:                      refused,
		`{` + post + `"body":{"amount":1}}`:                                  refused,
		`{` + post + `"body":[]}`:                                            refused,
		`{"to":"ben","amount":5}`:                                            "the bank needs turns",
	} {
		resp, err := http.Post(r.url, "application/json", strings.NewReader(turn))
		if err != nil {
			t.Fatal(err)
		}
		got, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()

		if !strings.HasPrefix(string(got), want) {
			t.Errorf("%s: got %s, want %s", turn, got, want)
		}
	}
}

func TestBankRefusesForgedTurns(t *testing.T) {
	for _, c := range []struct {
		secret string
		header http.Header
		want   int
	}{
		{"right", http.Header{"Paceline-Shard-Secret": {"right"}}, http.StatusOK},
		{"right", http.Header{"Paceline-Shard-Secret": {"wrong"}}, http.StatusForbidden},
		{"right", http.Header{}, http.StatusForbidden},
		{"", http.Header{"Origin": {"https://foreign.test"}}, http.StatusForbidden},
	} {
		r := start(t, "PACELINE_TURN_SECRET="+c.secret)
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, r.url, strings.NewReader(`{"kind":"request"}`))
		if err != nil {
			t.Fatal(err)
		}
		req.Header = c.header

		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()

		if resp.StatusCode != c.want {
			t.Errorf("%+v: got %s", c, resp.Status)
		}
	}
}
