package main

import (
	"bytes"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/oapi-codegen/nullable"

	"github.com/pacelinehq/paceline/e2e/openapi/testdata/api"
)

// others uses the sorts of requests and responses that the tour lacks.
func (t tour) others() {
	t.deployAndPatch()
	t.exportKeys()
}

func (t tour) deployAndPatch() {
	deployed := ok(t.DeployGroupWithResponse(t.ctx, "idle", nil, api.DeployRequest{
		Template: &api.TemplatePatch{Command: nullable.NewNullableWithValue("@sample")},
		Group: &api.DeployGroupPatch{
			MinSize: nullable.NewNullableWithValue[int64](0), MaxSize: nullable.NewNullableWithValue[int64](0),
			Priority: nullable.NewNullableWithValue[int64](5), Labels: nullable.NewNullableWithValue(map[string]*string{"team": new("shop")}),
		},
	}))
	check(bytes.Contains(deployed.Body, []byte(`"priority":5`)), "deployed %s", deployed.Body)

	// null removes a field, and one that is not set stays.
	patch := api.GroupPatch{Priority: nullable.NewNullNullable[int64]()}
	group := ok(t.PatchGroupWithApplicationMergePatchPlusJSONBodyWithResponse(t.ctx, "idle", nil, patch)).JSON200
	check(group.Priority == nil && group.Labels != nil, "patched to %+v", group)

	// What was read can be written back, and a refusal names its field.
	ok(t.PutGroupWithResponse(t.ctx, "idle", nil, *group))
	group.Priority = new(int64(-1))
	refused, err := t.PutGroupWithResponse(t.ctx, "idle", nil, *group)
	check(err == nil && refused.StatusCode() == http.StatusUnprocessableEntity, "got %+v, %v", refused, err)
	problem := refused.ApplicationproblemJSON4XX
	check(problem.Code == "invalid" && (*problem.Errors)[0].Field == "priority", "refused with %s", refused.Body)
}

// exportKeys writes bytes, and reads them from a stream of JSON lines.
func (t tour) exportKeys() {
	ok(t.PutKeyspaceWithResponse(t.ctx, "carts", nil, api.Keyspace{Shards: new(int64(2))}))
	ok(t.PutKeyWithBodyWithResponse(t.ctx, "carts", "anna/1", nil, "application/octet-stream", strings.NewReader("book")))

	var keys []api.ExportedKey
	var last api.ExportPage
	for line := range bytes.Lines(ok(t.ExportKeysWithResponse(t.ctx, "carts", nil)).Body) {
		last = api.ExportPage{}
		check(json.Unmarshal(line, &last) == nil, "cannot decode %s", line)
		if last.Items != nil {
			keys = append(keys, *last.Items...)
		}
	}
	check(last.Done != nil && len(keys) == 1 && keys[0].Key == "anna/1" && valueOf(keys[0].Value) == "book", "exported %+v, and at last %+v", keys, last)
}
