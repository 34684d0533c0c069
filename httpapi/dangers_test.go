package httpapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

func atLevel(level any) string { return fmt.Sprint(client.HeaderFeatureLevel, ": ", level) }

func shopWith(service string) string {
	return `{"template":"web","minSize":0,"maxSize":1,"service":` + service + `}`
}

func durableShop(settings string) string {
	return shopWith(`{"routeByShard":{"durable":true,"key":"path:2"` + settings + `}}`)
}

// newWithDurableCart returns an API with what the cases of dangerous changes refer to.
func newWithDurableCart(t *testing.T) *api {
	a := withKey(newAPI(t))
	a.cluster.Secure()
	a.cluster.Must(fsm.RegisterNode{Node: fsm.Node{Name: "n2", Incarnation: 1}})
	key, _ := a.cluster.State().NewestKey()
	a.cluster.Must(fsm.UpdateKeyChain{Replaces: key.Revision, Recovery: []byte{1}})
	for _, name := range []string{"pem", "users"} {
		a.cluster.Must(fsm.PutSecret{Secret: name, Key: key.DataKey, Sealed: []byte("x")})
	}
	a.mustWrite("PUT", "/v1/templates/turns", `{"command":"@sample","turns":true}`)
	a.mustWrite("PUT", "/v1/groups/cart", `{"template":"turns","minSize":0,"maxSize":1,"service":{"hosts":["cart.example.com"],"routeByShard":{"durable":true,"key":"path:2"}}}`)
	return a
}

func (a *api) mustWrite(method, path, body string, headers ...string) {
	a.t.Helper()
	if w := a.do(method, path, body, headers...); w.Code >= http.StatusMultipleChoices {
		a.t.Fatalf("%s %s %s: %s", method, path, body, w.Body)
	}
}

// wantRefusal checks that a request is refused with a text, and changes nothing.
func (a *api) wantRefusal(text, method, path, body string, headers ...string) client.Problem {
	a.t.Helper()
	before := a.cluster.State().Revision()
	p := problem(a.t, a.do(method, path, body, headers...), http.StatusConflict, fsm.Conflict)
	if !strings.HasSuffix(p.Detail, text) || a.cluster.State().Revision() != before {
		a.t.Errorf("%s %s: got %q, want %q and no change", method, path, p.Detail, text)
	}
	return p
}

func TestEveryDangerOnEveryRoute(t *testing.T) {
	const (
		site, nightly = `"hosts":["a.example.com"]`, `"at":"0 3 * * *","dir":"/backups"`
		pool          = `"provider":"command","min":1,"max":5,"resources":{"cpu":4,"memoryMiB":8192}`
	)
	cases := []struct{ ref, field, before, after, text string }{
		{"group shop", "service", shopWith(`{` + site + `}`), `{"template":"web","minSize":0,"maxSize":1}`, "lose its service"},
		{"group shop", "service.internal", shopWith(`{"internal":{}}`), shopWith(`{"listeners":[{"port":8000}]}`), "make its internal service public"},
		{"group shop", "service.basicAuthSecret", shopWith(`{"basicAuthSecret":"users"}`), shopWith(`{}`), "lose its password"},
		{"group shop", "service.allowFrom", shopWith(`{"allowFrom":["192.0.2.1"]}`), shopWith(`{}`), "lose its list of allowed addresses"},
		{"group shop", "service.listeners", shopWith(`{"listeners":[{"port":8000}]}`), shopWith(`{}`), "lose the listener on port 8000"},
		{"group shop", "service.listeners", shopWith(`{"listeners":[{"port":8000},{"port":5432,"protocol":"tcp"}]}`), shopWith(`{"listeners":[{"port":8000}]}`), "lose the listener on port 5432"},
		{"group shop", "service.listeners", shopWith(`{"listeners":[{},{"port":8000}]}`), shopWith(`{"listeners":[{"port":8000}]}`), "lose the shared listener"},
		{"group p-shop", "service.listeners", `{"template":"web","minSize":0,"maxSize":1,"project":"p"}`,
			`{"template":"web","minSize":0,"maxSize":1,"project":"p","service":{}}`, "make a private port public"},
		{"group shop", "service.hosts", shopWith(`{"hosts":["a.example.com","b.example.com"]}`), shopWith(`{` + site + `}`), "lose the host b.example.com"},
		{"group shop", "service.pathPrefix", shopWith(`{"pathPrefix":"/shop"}`), shopWith(`{}`), "lose the path prefix /shop"},
		{"group shop", "service.stripPathPrefix", shopWith(`{"pathPrefix":"/shop","stripPathPrefix":true}`), shopWith(`{"pathPrefix":"/shop"}`), "lose the stripping of its path prefix"},
		{"group shop", "service.routeByShard.key", shopWith(`{"pathPrefix":"/shop","routeByShard":{"durable":true,"key":"path:2"}}`),
			shopWith(`{"pathPrefix":"/shop","stripPathPrefix":true,"routeByShard":{"durable":true,"key":"path:2"}}`), "the data of other keys"},
		{"group shop", "service.https", shopWith(`{` + site + `,"https":{"secret":"pem"}}`), shopWith(`{` + site + `}`), "lose HTTPS"},
		{"group shop", "service.https.secret", shopWith(`{` + site + `,"https":{"secret":"pem"}}`), shopWith(`{` + site + `,"https":{"secret":"users"}}`), "lose the certificate in secret pem"},
		{"group shop", "service.https.hsts", shopWith(`{` + site + `,"https":{"secret":"pem","hsts":"1h"}}`), shopWith(`{` + site + `,"https":{"secret":"pem"}}`), "lose HSTS"},
		{"group shop", "service.routeByShard.key", durableShop(""), strings.Replace(durableShop(""), "path:2", "path:1", 1), "the data of other keys"},
		{"group shop", "service.routeByShard.durable&confirm=service.routeByShard.key", durableShop(""), shopWith(`{}`), "lose the shard key path:2, its durable keys"},
		{"group shop", "service.routeByShard.senders", durableShop(`,"senders":["cart"]`), durableShop(""), "lose the sender cart"},
		{"group shop", "service.routeByShard.origins", durableShop(`,"origins":["https://a.example.com"]`), durableShop(""), "lose the origin https://a.example.com"},
		{"group shop", "service.routeByShard.idempotencyTTL", durableShop(`,"idempotencyTTL":"720h"`), durableShop(""), "lose its idempotencyTTL of 720h0m0s"},
		{"group shop", "service.routeByShard.idempotencyTTL", durableShop(`,"idempotencyTTL":"2h"`), durableShop(`,"idempotencyTTL":"90m"`), "lose its idempotencyTTL of 2h0m0s"},
		{"group shop", "service.routeByShard.identityCookies", durableShop(`,"identityCookies":["sid","org"]`), durableShop(`,"identityCookies":["org"]`), "lose the identity cookie sid"},
		{"group shop", "template.turns", strings.Replace(durableShop(""), "web", "turns", 1), durableShop(""), "lose its turns"},
		{"keyspace a", "replicas", `{"replicas":2}`, `{"replicas":1,"minInSync":1}`, "lose copies of its data"},
		{"keyspace cart-data", "alarmsPaused", `{"alarmsPaused":true}`, `{}`, "lose the pause of its alarms"},
		{"backup-schedule a", "keep", `{` + nightly + `,"keep":9}`, `{` + nightly + `,"keep":2}`, "lose backups that it keeps now"},
		{"backup-schedule a", "paused", `{` + nightly + `,"paused":true}`, `{` + nightly + `}`, "lose its pause"},
		{"pool a", "max", `{` + pool + `}`, strings.Replace(`{`+pool+`}`, `"max":5`, `"max":2`, 1), "lose any machines above its lower max"},
		{"pool a", "suspended", `{` + pool + `,"suspended":true}`, `{` + pool + `}`, "lose its suspension"},
	}

	tested := map[string]bool{}
	for _, c := range cases {
		kind, name, _ := strings.Cut(c.ref, " ")
		field, _, _ := strings.Cut(c.field, "&")
		tested[kind+" "+field] = true

		t.Run(c.field, func(t *testing.T) {
			path, file := "/v1/"+kind+"s/"+name, files(c.ref+" "+c.after)
			for _, confirmedBy := range []string{"name", "hash"} {
				a := newWithDurableCart(t)
				a.mustWrite("PUT", path, c.before)
				a.mustWrite("PUT", path, c.before) // a repetition is not dangerous

				if p := a.wantRefusal(c.text, "PUT", path, c.after); !strings.Contains(p.Hint, "--confirm "+field) {
					t.Errorf("the hint is %q", p.Hint)
				}
				a.wantRefusal(c.text, "POST", "/v1/apply", file)
				if plan := want[fsm.Plan](t, a.do("POST", "/v1/plan", file), 200); !strings.HasSuffix(plan.Items[0].Review, c.text) {
					t.Errorf("the plan has the review %q", plan.Items[0].Review)
				}

				if confirmedBy == "name" {
					a.mustWrite("PUT", path+"?confirm="+c.field, c.after)
				} else {
					a.mustWrite("POST", "/v1/apply", a.reviewed(file), atLevel(fsm.NewestLevel))
				}
				if plan := want[fsm.Plan](t, a.do("POST", "/v1/plan", file), 200); plan.Hash != "" {
					t.Errorf("confirmed by %s, but not applied: %+v", confirmedBy, plan)
				}
			}
		})
	}

	for _, k := range fsm.ResourceKinds() {
		for _, field := range deploy.GuardedFields(k.Name) {
			if !tested[k.Name+" "+field] && k.Name != fsm.KindACME { // ACME has no PUT; the CLI's tests apply it
				t.Errorf("%s %s has no case", k.Name, field)
			}
		}
	}
}

func TestAPatchConfirmsWhatItNames(t *testing.T) {
	a := newWithDurableCart(t)
	for _, patch := range []string{
		`{"service":{"allowFrom":null}}`, `{"service":{"hosts":["b.example.com"]}}`, `{"service":{"routeByShard":null}}`, `{"service":null}`,
	} {
		for _, byDeploy := range []bool{false, true} {
			a.mustWrite("PUT", shopGroup+"?confirm=service.hosts&confirm=service.routeByShard.key",
				shopWith(`{"hosts":["a.example.com"],"allowFrom":["192.0.2.1"],"routeByShard":{"durable":true,"key":"path:2"}}`))
			if byDeploy {
				a.mustWrite("POST", shopGroup+"/deploy", `{"group":`+patch+`}`)
			} else {
				a.mustWrite("PATCH", shopGroup, patch)
			}
		}
	}
	a.mustWrite("POST", "/v1/groups/cart/deploy", `{"template":{"turns":false}}`)
}

func TestNoPatchConfirmsANewShardKey(t *testing.T) {
	const cart, text, confirm = "/v1/groups/cart", "the data of other keys", "?confirm=service.routeByShard.key"
	const patch = `{"service":{"routeByShard":{"durable":true,"key":"path:1"}}}`

	a := newWithDurableCart(t)
	a.wantRefusal(text, "PATCH", cart, patch)
	a.wantRefusal(text, "POST", cart+"/deploy", `{"group":`+patch+`}`)
	a.wantRefusal(text, "POST", cart+"/deploy/plan", `{"group":`+patch+`}`)
	a.mustWrite("POST", cart+"/deploy"+confirm, `{"group":`+patch+`}`)

	// The data outlives its route.
	a.mustWrite("PUT", shopGroup, durableShop(""))
	a.mustWrite("PATCH", shopGroup, `{"service":{"routeByShard":null}}`)
	a.wantRefusal("that its data was stored with, so requests could reach "+text, "PATCH", shopGroup, patch)
	a.mustWrite("PATCH", shopGroup+confirm, patch)
}

func TestAStrippedPrefixIsPartOfAPathKey(t *testing.T) {
	for _, c := range []struct {
		key, patch string
		isNewKey   bool
	}{
		{"path:2", `{"stripPathPrefix":false}`, true},
		{"path:2", `{"pathPrefix":"/shop/eu"}`, true},
		{"path:2", `{"pathPrefix":"/store"}`, false},
		{"query:cart", `{"stripPathPrefix":false}`, false},
	} {
		a := newWithDurableCart(t)
		a.mustWrite("PUT", shopGroup, shopWith(`{"pathPrefix":"/shop","stripPathPrefix":true,"routeByShard":{"durable":true,"key":"`+c.key+`"}}`))

		path, patch := shopGroup, `{"service":`+c.patch+`}`
		if c.isNewKey {
			a.wantRefusal("a new shard key, so requests could reach the data of other keys", "PATCH", path, patch)
			path += "?confirm=service.routeByShard.key"
		}
		a.mustWrite("PATCH", path, patch)
	}
}

func TestEveryWriteOfAListedKindIsGuarded(t *testing.T) {
	const namesItsChanges = "a merge names every field that it changes, and this kind has no side effects"
	exemptions := map[string]string{
		"POST /v1/apply":                        "the hash of its plan confirms it",
		"POST /v1/acme":                         namesItsChanges,
		"PATCH /v1/keyspaces/{keyspace}":        namesItsChanges,
		"PATCH /v1/backup-schedules/{schedule}": namesItsChanges,
		"PATCH /v1/pools/{pool}":                namesItsChanges,
	}

	// The fields that a route must let its caller confirm, by the type of its body.
	guarded := map[reflect.Type][]string{
		reflect.TypeFor[client.DeployRequest](): deploy.GuardedFields(fsm.KindGroup),
		reflect.TypeFor[client.ApplyRequest]():  deploy.GuardedFields(fsm.KindGroup),
		reflect.TypeFor[client.ACMERequest]():   deploy.GuardedFields(fsm.KindACME),
	}
	for _, k := range fsm.ResourceKinds() {
		guarded[k.Type] = deploy.GuardedFields(k.Name)
	}

	for _, r := range httpapi.Routes() {
		fields := guarded[reflect.TypeOf(r.Body)]
		if !r.Write || len(fields) == 0 {
			continue
		}

		isGuarded := false
		for _, p := range r.Query {
			isGuarded = isGuarded || (p.Name == "confirm" && slices.Equal(p.Enum, fields))
		}

		route := r.Method + " " + r.Path
		if isExempt := exemptions[route] != ""; isGuarded == isExempt {
			t.Errorf("%s needs either api.ConfirmParam with Call.CheckDangers, or an exemption with its reason", route)
		}
		delete(exemptions, route)
	}

	for route := range exemptions {
		t.Errorf("%s is exempt, but writes no listed kind", route)
	}
}

func TestEveryWayToLoseTurnsIsRefused(t *testing.T) {
	for _, c := range []struct{ method, path, body string }{
		{"POST", shopGroup + "/rollback", ""},
		{"PATCH", shopGroup, `{"version":1}`},
		{"PATCH", shopGroup, `{"version":null}`},
		{"PATCH", shopGroup, `{"template":"web"}`},
	} {
		a := newWithDurableCart(t)
		a.deploy(`{"template":{"command":"@sample"},"group":{"service":{"routeByShard":{"durable":true,"key":"path:2"}}}}`, 201)
		a.advanceShop(fsm.RolloutSucceeded)
		a.deploy(`{"template":{"turns":true}}`, 200)
		a.advanceShop(fsm.RolloutSucceeded)
		a.mustWrite("PUT", "/v1/templates/shop", `{"command":"@sample","args":["without turns"]}`)

		a.wantRefusal("group shop would lose its turns", c.method, c.path, c.body)
		for range 2 {
			a.mustWrite(c.method, c.path+"?confirm=template.turns", c.body, "Idempotency-Key: k")
		}
	}
}

func TestAConfirmationCoversOneField(t *testing.T) {
	a := newWithDurableCart(t)
	a.mustWrite("PUT", shopGroup, shopWith(`{"hosts":["a.example.com"],"basicAuthSecret":"users","compress":true}`))

	a.wantRefusal("group shop would lose its password", "PUT", shopGroup+"?confirm=service.hosts", shopWith(`{}`))
	problem(t, a.do("PUT", shopGroup+"?confirm=service.hosts&confirm=everything", shopWith(`{}`)), 422, fsm.Invalid)

	// Other omitted fields are reset, whatever the client.
	g := want[fsm.Group](t, a.do("PUT", shopGroup, shopWith(`{"hosts":["a.example.com"],"basicAuthSecret":"users"}`), atLevel(1)), 200)
	if g.Service.Compress {
		t.Error("compress was kept")
	}
}

// Another client adds a rule just before the write, which a node that is behind receives.
func TestAProtectionThatOvertakesAWriteStays(t *testing.T) {
	for way, send := range map[string]func(*api) *httptest.ResponseRecorder{
		"PUT": func(a *api) *httptest.ResponseRecorder { return a.do("PUT", shopGroup, shopWith(`{"compress":true}`)) },
		"apply": func(a *api) *httptest.ResponseRecorder {
			return a.applyOne("group", "shop", shopWith(`{"compress":true}`), false)
		},
	} {
		a, behind, _ := newLagging(t)
		withKey(a).mustWrite("PUT", shopGroup, shopWith(`{}`))
		a.cluster.Refuse = func(fsm.Command) error {
			a.cluster.Refuse = nil
			a.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "shop", Template: "web", MaxSize: 1, Service: &fsm.Service{AllowFrom: []string{"192.0.2.1"}}}})
			return nil
		}

		problem(t, send(behind), http.StatusConflict, fsm.Conflict)
		if g, _ := a.cluster.State().Groups.Get("shop"); len(g.Service.AllowFrom) == 0 {
			t.Errorf("%s has removed the rule", way)
		}
	}
}

func TestAnOldClientConfirmsNoPlan(t *testing.T) {
	a := newWithDurableCart(t)
	a.mustWrite("PUT", shopGroup, shopWith(`{"hosts":["a.example.com"],"basicAuthSecret":"users"}`))
	file, old := files("group shop "+shopWith(`{"hosts":["a.example.com"]}`)), atLevel(fsm.OldestLevel-1)
	reviewed, before := a.reviewed(file), a.cluster.State().Revision()

	problem(t, a.do("POST", "/v1/apply", reviewed, old), 409, fsm.NotOffered)
	problem(t, a.do("POST", "/v1/apply", file, old), 409, fsm.Conflict)
	for _, bad := range []string{"", "0", "new", "10, 11"} {
		problem(t, a.do("POST", "/v1/apply", reviewed, atLevel(bad)), 422, fsm.Invalid)
	}
	if a.cluster.State().Revision() != before {
		t.Error("a refused apply has changed the state")
	}

	a.mustWrite("POST", "/v1/apply", reviewed, atLevel(fsm.OldestLevel))
}

// unguardedFields has the reason why omitting a field above level 16 neither loses data nor opens access.
var unguardedFields = map[string]string{
	"group template.container.temporaryPaths": "omitting it keeps more data",
	"keyspace transactions":                   "a write that omits it keeps it",
}

// eachSetting visits the fields that clients can set, at any depth, with their paths and feature levels.
func eachSetting(t reflect.Type, prefix string, visit func(path string, level int)) {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		eachSetting(t.Elem(), prefix, visit)
	case reflect.Struct:
		for f := range t.Fields() {
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			switch {
			case f.Anonymous:
				eachSetting(f.Type, prefix, visit)
			case f.IsExported() && !httpapi.IsReadOnly(t.Name(), name):
				visit(prefix+name, fsm.LevelOf("field "+t.Name()+"."+name))
				eachSetting(f.Type, prefix+name+".", visit)
			}
		}
	}
}

func TestEveryNewFieldIsClassified(t *testing.T) {
	const lastUnclassifiedLevel = 16 // never raise it

	levels := map[string]int{}
	var guarded []string
	for _, k := range fsm.ResourceKinds() {
		prefix := k.Name + " "
		if k.Name == fsm.KindTemplate { // a group's write is checked when it gets the version
			prefix = "group template."
		}
		if k.Level != 0 {
			eachSetting(k.Type, prefix, func(path string, level int) { levels[path] = level })
		}
		for _, field := range deploy.GuardedFields(k.Name) {
			guarded = append(guarded, prefix+field)
		}
	}

	for field, level := range levels {
		if level > lastUnclassifiedLevel && !slices.Contains(guarded, field) && unguardedFields[field] == "" {
			t.Errorf("%s is new: if omitting it loses data or opens access, add it to scaling/deploy/dangers.go; otherwise to unguardedFields, with the reason", field)
		}
	}
	for _, field := range guarded {
		if levels[field] == 0 {
			t.Errorf("the list of dangerous changes has %s, which is no field", field)
		}
	}
	for field := range unguardedFields {
		if levels[field] <= lastUnclassifiedLevel {
			t.Errorf("unguardedFields has %s, which is no new field", field)
		}
	}
}
