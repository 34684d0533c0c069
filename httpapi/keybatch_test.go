package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	shardstore "github.com/pacelinehq/paceline/keyvalue/store"
)

// batchedKeys has the key "a" already, and fails the key "b".
type batchedKeys struct {
	lastingKeys
	calls int
}

func (k *batchedKeys) PutMany(_ context.Context, _ string, puts []shardstore.Put, condition *uint64) []error {
	k.calls++
	errs := make([]error, len(puts))
	for n, p := range puts {
		switch p.Key {
		case "a":
			errs[n] = fsm.CheckRevision("key", p.Key, condition, 1)
		case "b":
			errs[n] = fsm.Errorf(fsm.UnknownOutcome, "", "", "the leader changed")
		}
	}
	return errs
}

func TestBatchOfKeys(t *testing.T) {
	keys := &batchedKeys{}
	a := newAPI(t, func(c *httpapi.Config) { c.Keys = keys })
	const path, valid = "/v1/keyspaces/orders/import", `{"keyBase64":"Yw==","base64":""}`

	many := make([]string, client.MaxBatchKeys)
	for n := range many {
		many[n] = fmt.Sprintf(`{"keyBase64":"%04d","base64":""}`, n)
	}
	for _, item := range []string{
		`{"keyBase64":"YQ=="}`,
		`{"keyBase64":"YQ==","base64":null}`,
		`{"keyBase64":"YQ==","base64":"?"}`,
		`{"keyBase64":"YQ==","base64":"","ttl":"-1s"}`,
		`{"base64":""}`,
		valid, // twice
		strings.Join(many, ","),
	} {
		w := a.do("POST", path, `{"items":[`+valid+","+item+`]}`)
		if w.Code != http.StatusUnprocessableEntity || keys.calls > 0 {
			t.Fatalf("%.60s: %d %s", item, w.Code, w.Body)
		}
	}

	body := `{"items":[{"keyBase64":"YQ==","base64":""},{"keyBase64":"Yg==","base64":""},` + valid + `]}`
	got := want[client.KeyBatchResult](t, a.do("POST", path, body), http.StatusOK)
	if got.Written != 1 || got.Skipped != 1 || !slices.Equal(got.Failed, []int{1}) || got.Problem.Code != fsm.UnknownOutcome {
		t.Errorf("%+v", got)
	}
}
