package cli_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
)

// planText sends a text to the API's plan, and returns the body of the response.
func (w *kindWorld) planText(status int, text string) []byte {
	body, err := json.Marshal(client.ApplyRequest{Items: []client.Description{}, Text: text})
	expect(err == nil, "%v", err)
	return w.want(status, fsm.RoleAdmin, request(http.MethodPost, "/v1/plan", body...)).Body.Bytes()
}

// A text gives the API the plan, the warnings and the mistakes that it gives the CLI as a file.
func TestTextAndFileAgree(t *testing.T) {
	const (
		group    = "kind: group\nname: shop\ntemplate: web\nminSize: 1\nmaxSize: 3\n"
		template = "kind: template\nname: shop\ncommand: '@sample'\n"
	)

	for name, c := range map[string]struct{ text, warning, mistake string }{
		"units and texts":      {text: template + "environment: {PIN: 010}\nresources: {memoryMiB: 1Gi}"},
		"several documents":    {text: "kind: policy\ngroup: shop\nname: load\ntype: target\nmetric: cpu\ntarget: 60\n---\n" + group},
		"a JSON list":          {text: `[{"kind": "Group", "name": "shop", "template": "web", "minSize": 1, "maxSize": 3}]`},
		"no kind":              {text: "name: shop\ntemplate: web\nminSize: 1\nmaxSize: 3"},
		"an umlaut in a host":  {text: group + "service: {hosts: [bücher.example]}"},
		"a null section":       {text: group + "service: null"},
		"a blank service":      {text: group + "service:", warning: "6: service has no value, so the group has no route"},
		"a blank section":      {text: template + "resources:", warning: "4: resources has no value, so it counts as null"},
		"a blank field":        {text: group + "priority:", warning: "6: priority has no value, so it counts as null"},
		"a blank new limit":    {text: template + "resources:\n  cpu: 0.1\n  memoryMiB:", warning: "6: resources.memoryMiB has no value, so it counts as null"},
		"a blank stored limit": {text: "kind: template\nname: small\ncommand: '@sample'\nresources:\n  memoryMiB:", mistake: "5: resources.memoryMiB has no value, which would remove the present one"},
		"blank stored limits":  {text: "kind: template\nname: small\ncommand: '@sample'\nresources:", mistake: "4: resources has no value, which would remove resources.memoryMiB (64)"},
		"a URL as a host":      {text: group + "service:\n  hosts: [http://shop.example]", mistake: `7: "http://shop.example" is a URL`},
		"no recognizable kind": {text: "name: shop", mistake: "1: the document does not specify a kind"},
		"an unknown kind":      {text: "name: shop\nkind: secret", mistake: `2: kind cannot be "secret"`},
		"half a name":          {text: "kind: cron\nname: report", mistake: "1: the cron has no group"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newKindWorld(t, "01PRODUCTION", fsm.NewestLevel).withBasics()
			w.Must(fsm.PutTemplate{Template: fsm.Template{Name: "small", Driver: "process", Command: "@sample", Resources: fsm.Resources{MemoryMiB: 64}}})
			file := w.file("fleet.yaml", c.text)

			found := conforms(func() {
				if c.mistake != "" {
					var problem client.Problem
					expect(json.Unmarshal(w.planText(http.StatusUnprocessableEntity, c.text), &problem) == nil, "the response is no problem")
					expect(strings.HasPrefix(problem.Detail, "line "+c.mistake), "the API reports: %s", problem.Detail)

					printed := w.paceline(exit.Usage, "plan", "-f", file)
					expect(strings.Contains(printed, file+":"+c.mistake), "the CLI reports: %s", printed)
					return
				}

				var plan fsm.Plan
				expect(json.Unmarshal(w.planText(http.StatusOK, c.text), &plan) == nil, "the response is no plan")
				printed := w.paceline(exitDiffers, "plan", "-f", file)
				expect(plan.Hash != "" && strings.Contains(printed, plan.Hash), "the API's plan is %q, and the CLI's:\n%s", plan.Hash, printed)

				notes := strings.Join(plan.Items[0].Consequences, "\n")
				if c.warning == "" {
					expect(!strings.Contains(notes+printed, "has no value"), "there is a warning:\n%s\n%s", notes, printed)
					return
				}
				expect(strings.Contains(notes, "line "+c.warning), "the API warns: %s", notes)
				expect(strings.Contains(printed, "warning: "+file+":"+c.warning), "the CLI warns: %s", printed)
			})
			if found != "" {
				t.Error(found)
			}
		})
	}
}
