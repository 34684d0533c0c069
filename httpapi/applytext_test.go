package httpapi_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

func textRequest(text, plan string) string {
	raw, _ := json.Marshal(client.ApplyRequest{Items: []client.Description{}, Text: text, Plan: plan})
	return string(raw)
}

const shopText = `kind: template
name: shop
command: "@sample"
environment: {PIN: 010}
resources: {memoryMiB: 1Gi}
---
kind: group
name: shop
template: shop
minSize: 1
maxSize: 3
---
kind: policy
group: shop
name: load
type: target
metric: cpu
target: 60
`

func TestApplyText(t *testing.T) {
	a := withKey(newAPI(t))
	hash := want[fsm.Plan](t, a.do("POST", "/v1/plan", textRequest(shopText, "")), 200).Hash

	problem(t, a.do("POST", "/v1/apply", textRequest(strings.Replace(shopText, "010", "011", 1), hash)), 409, fsm.Conflict)
	want[fsm.Plan](t, a.do("POST", "/v1/apply", textRequest(shopText, hash)), 200)

	s := a.cluster.State()
	template, _ := s.Templates.Get("shop")
	if template.Environment["PIN"] != "010" || template.Resources.MemoryMiB != 1024 || !s.Policies.Has("shop/load") {
		t.Errorf("%+v, with the policy: %t", template, s.Policies.Has("shop/load"))
	}
}

func TestMistakesInText(t *testing.T) {
	a := withKey(newAPI(t))
	for text, detail := range map[string]string{
		"# nothing":                                "the text describes no resource",
		"name: web":                                "line 1: the document does not specify a kind",
		"name: web\nkind: secret":                  `line 2: kind cannot be "secret"`,
		"kind: [group]":                            "line 1: kind",
		"kind: group":                              "line 1: the group has no name",
		"kind: cron\nname: x":                      "line 1: the cron has no group",
		"kind: group\nname: x\nmaxsize: 3":         "line 3: maxsize",
		"kind: template\nname: x\nextends: y":      "line 3: extends",
		"kind: template\nname: x\nbuild: {}":       "line 3: build",
		"kind: group\nname: x\nname: y":            "line 3:",
		"kind: group\nname: [x":                    "line ",
		"\n\nkind: group\nname: x\ntemplate: none": "line 3: ",
		shopText + "---\n" + shopText:              "shop",
		"kind: template\nname: x\ncommand: '@sample'\nenvironment:\n  EMPTY:": "line 1: ",
	} {
		if got := problem(t, a.do("POST", "/v1/plan", textRequest(text, "")), 422, fsm.Invalid); !strings.Contains(got.Detail, detail) {
			t.Errorf("%q: got %q, want %q", text, got.Detail, detail)
		}
	}
}

func TestHugeHostsInTextGetAShortError(t *testing.T) {
	a := withKey(newAPI(t))
	for hosts, detail := range map[string]string{
		strings.Repeat("'://', ", 1000): "is a URL",
		strings.Repeat("ü", 1000):       "2000 bytes is too long",
	} {
		text := "kind: group\nname: x\nservice: {hosts: [" + hosts + "]}"
		got := problem(t, a.do("POST", "/v1/plan", textRequest(text, "")), 422, fsm.Invalid)
		if !strings.Contains(got.Detail, detail) || len(got.Detail) > 200 {
			t.Errorf("got %.300q, want a short error with %q", got.Detail, detail)
		}
	}
}
