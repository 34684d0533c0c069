package deploy_test

import (
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

func TestAChangeThatAddsOrTightensNeedsNoReview(t *testing.T) {
	for _, c := range []fsm.Difference{
		{Field: "service.https", To: map[string]any{}},
		{Field: "service.https.secret", To: "added"},
		{Field: "service.hosts", From: []any{"a", "b"}, To: []any{"c", "b", "a"}},
		{Field: "service.listeners", From: []any{map[string]any{"port": 80}}, To: []any{map[string]any{}, map[string]any{"port": 80, "protocol": "tcp"}}},
		{Field: "service.listeners", From: []any{map[string]any{}}}, // the shared listener is the default
		{Field: "service.pathPrefix", To: "/shop"},
		{Field: "service.routeByShard.idempotencyTTL", From: "90m", To: "2h"},
		{Field: "service.basicAuthSecret", From: "users"}, // the service becomes internal, so the item does not publish
		{Field: "keep", From: 9, To: 2},                   // a field of another kind
	} {
		item := fsm.PlanItem{Ref: fsm.Ref{Kind: fsm.KindGroup, Name: "web"}, Result: fsm.PlanChanged, Changes: []fsm.Difference{c}}
		if why := deploy.ReasonToReview(item); why != "" {
			t.Errorf("%v: %s", c, why)
		}
	}
}
