package httpapi_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
)

func TestEveryRouteAsksBeforeItUsesKeptData(t *testing.T) {
	const group = `{"template":"db","minSize":1,"maxSize":1}`
	const deploy = `{"template":{"command":"@sample"}}`
	described := files("group db " + group)
	adopting := `{"adoptData":true,` + strings.TrimPrefix(described, "{")

	for name, k := range map[string]struct {
		method, path, body string
		// query and adoptingBody make the request adopt the data.
		query, adoptingBody string
		status              int
		creates             bool
	}{
		"put":              {http.MethodPut, "/v1/groups/db", group, "?adoptData=true", group, http.StatusCreated, true},
		"deploy":           {http.MethodPost, "/v1/groups/db/deploy", deploy, "?adoptData=true", deploy, http.StatusCreated, true},
		"plan of a deploy": {http.MethodPost, "/v1/groups/db/deploy/plan", deploy, "?adoptData=true", deploy, http.StatusOK, false},
		"plan":             {http.MethodPost, "/v1/plan", described, "", adopting, http.StatusOK, false},
		"apply":            {http.MethodPost, "/v1/apply", described, "", adopting, http.StatusOK, true},
	} {
		t.Run(name, func(t *testing.T) {
			a, _ := newVolumeAPI(t)
			kept := withKey(a).volume().ID
			a.cluster.StopVolumeUsers("db")
			a.cluster.Must(fsm.DeleteGroup{Group: "db"}, fsm.RemoveGroup{Group: "db"})

			p := problem(t, a.do(k.method, k.path, k.body), http.StatusConflict, fsm.Conflict)
			if !strings.Contains(p.Detail, "volume db/data") || !slices.Contains(fieldsOf(p), fsm.AdoptDataField) {
				t.Errorf("the refusal is %+v", p)
			}
			if a.cluster.State().Groups.Has("db") {
				t.Fatal("the refused request has created the group")
			}

			want[any](t, a.do(k.method, k.path+k.query, k.adoptingBody), k.status)
			if exists := a.cluster.State().Groups.Has("db"); exists != k.creates {
				t.Errorf("the group exists: %t, want %t", exists, k.creates)
			}
			if got := a.volume().ID; got != kept {
				t.Errorf("the volume is %s, want %s", got, kept)
			}
		})
	}
}
