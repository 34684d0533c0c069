package httpapi_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

var sampleDigest = "sha256:" + strings.Repeat("a", 64)

// resourceSample is a resource with many settings. Its ref is how files name it, if they can.
type resourceSample struct {
	of              any
	path, ref, body string
}

// resourceSamples together set every field that some client does not know.
var resourceSamples = withOtherKinds([]resourceSample{
	{fsm.Group{}, "groups/db", "group db", `{"template":"web","everyNode":true,"nodeLabels":{"disk":"ssd"},
		"service":{"internal":{"port":5432,"protocol":"http"},"instanceProtocol":"h2c"}}`},
	{fsm.Template{}, "templates/shop", "template shop", `{"driver":"process","artifact":"` + sampleDigest + `","command":"run","pricePerHour":1,
		"runFirst":{"command":["run"],"timeout":"1m"},"secrets":{"key":{"secret":"key","as":"file"}},"links":[{"group":"db","as":"DATA"}],
		"healthCheck":{"type":"http","host":"shop.test","headers":{"X-Key":"1"},"statuses":["204"],"https":true},"stop":{"drain":"7s","signalAll":true}}`},
	{fsm.Template{}, "templates/box", "template box", `{"driver":"docker","image":"a.test/box@` + sampleDigest + `","registrySecret":"key","securityGroups":["back"],
		"networking":{"containerPort":80},"volumes":[{"name":"a","path":"/a"},{"name":"b","path":"/b"}],"backup":{"dump":["dump"],"restore":["load"],"restoreBeforeStart":true,"timeout":"1h"}}`},
	{fsm.Group{}, "groups/box", "group box", `{"template":"box","minSize":0,"maxSize":1,"backup":{"method":"files","maxPause":"2s"}}`},
	{fsm.Group{}, "groups/shop", "group shop", `{"template":"shop","minSize":1,"maxSize":9,"priority":5,
		"service":{"hosts":["shop.example.com"],"https":{"secret":"pem","allowHttp":true,"hsts":"1h"},"errorPage":"<p>Sorry","bufferRequests":true},
		"update":{"maxSurge":2,"maxUnavailable":1,"bake":"5s","deadline":"9m","autoRollback":false,"canary":[5],"canaryTime":"1m","blueGreen":true,"keep":"1m","watch":"0s"},
		"scaling":{"grow":{"window":"1m","cooldown":"1m","rate":1,"ratePercent":5,"tolerance":5},"shrink":{"rate":1},"maxHourlyCost":9}}`},
	{fsm.Template{}, "templates/blog-app", "template blog-app", `{"driver":"docker","image":"a.test/blog@` + sampleDigest + `","networking":{"containerPort":80},
		"environment":{"KEYS":"${PACELINE_SECRETS}/key"},"expand":["KEYS"],"secrets":{"key":{"secret":"key","as":"file","path":"/etc/key"}},
		"container":{"imageDefaults":true,"requireVolumes":true,"user":"33","hostname":"blog","sharedMemoryMiB":128,"init":false,"entrypoint":["start"],"workingDir":"/srv",
			"readOnly":true,"noPortVariable":true,"ports":[22],"pidsLimit":500,"ulimits":[{"name":"nofile","soft":1024,"hard":4096},{"name":"core","soft":1,"hard":2}],
			"tmpfs":[{"path":"/tmp","sizeMiB":8,"mode":"1777","exec":true},{"path":"/cache","sizeMiB":9}]},
		"files":[{"path":"/etc/blog.conf","artifact":"` + sampleDigest + `","file":"run"},{"path":"/theme","artifact":"` + sampleDigest + `"}],
		"volumes":[{"name":"media","path":"/media","shared":true,"overlap":true,"mayBeEmpty":true,"seed":"` + sampleDigest + `"},{"name":"logs","path":"/logs","overlap":true,"noCopy":true}]}`},
	{fsm.Group{}, "groups/blog-app", "group blog-app", `{"template":"blog-app","minSize":0,"maxSize":1,"project":"blog","allPorts":true,"mayComplete":true,
		"dockerChecks":{"startPeriod":"1m","startInterval":"2s"},"aliases":["www"],"startAfter":[{"group":"db","until":"started"}],
		"service":{"listeners":[{},{"port":2222,"protocol":"tcp","targetPort":22}],"hosts":["blog.example.com"],"canonicalHost":"blog.example.com",
			"pathPrefix":"/blog","stripPathPrefix":true,"assetPaths":["/blog/assets"],"responseHeaders":{"X-Frame-Options":"DENY"},"compress":true,
			"allowFrom":["203.0.113.0/24"],"basicAuthSecret":"users","accessLog":false}}`},
	{fsm.Template{}, "templates/blog-db1", "template blog-db1", `{"driver":"process","command":"@sample",
		"trafficCheck":{"type":"http","path":"/primary","headers":{"X-Key":"1"}},"catchUpCheck":{"type":"tcp"}}`},
	{fsm.Group{}, "groups/blog-db1", "group blog-db1", `{"template":"blog-db1","minSize":1,"maxSize":1,"project":"blog","set":"db"}`},
	{fsm.Template{}, "templates/index", "template index", `{"driver":"docker","image":"a.test/index@` + sampleDigest + `",
		"runFirst":{"ownCommand":true,"args":["all"],"resources":{"cpu":1}},"volumes":[{"name":"media","path":"/media","owner":"blog-app","readOnly":true}]}`},
	{fsm.Group{}, "groups/index", "group index", `{"template":"index","minSize":0,"maxSize":0}`},
	{fsm.Group{}, "groups/chat", "group chat", `{"template":"web","minSize":0,"maxSize":1,
		"service":{"hosts":["chat.example.com"],"routeByShard":{"keyspace":"rooms","key":"path:2","wait":"5s"},"stickiness":{"strategy":"shared","sameSite":"strict"}}}`},
	{fsm.Template{}, "templates/lots", "template lots", `{"driver":"process","command":"@sample","turns":true,"handles":["tasks"]}`},
	{fsm.Group{}, "groups/lots", "group lots", `{"template":"lots","minSize":0,"maxSize":1,"service":{"hosts":["lots.example.com"],"routeByShard":{"key":"path:2","durable":true,"idempotencyTTL":"1h","taskConcurrency":3,
		"alarms":{"timeout":"2m","concurrency":9,"path":"/ring"}}}}`},
	{fsm.Group{}, "groups/carts", "group carts", `{"template":"web","minSize":0,"maxSize":1,"service":{"hosts":["carts.example.com"],"instanceProtocol":"h2c",
		"routeByShard":{"key":"header:cart","durable":true,"senders":["lots"],"origins":["https://app.example.com"],"identityCookies":["sid"],"alarms":{"grpcMethod":"shop.Cart/Alarm"}}}}`},
	{fsm.Keyspace{}, "keyspaces/lots-data", "keyspace lots-data", `{"alarmsPaused":true}`},
	{fsm.Policy{}, "groups/shop/policies/a", "policy shop/a", `{"metric":"jobs","query":"sum(jobs)","queryInterval":"1m","queryTimeout":"20s","mode":"shadow","fallback":{"size":2,"after":"5m"},
		"operator":"greater","threshold":5,"direction":"up","adjustment":1,"steps":[{"threshold":7.5,"adjustment":2},{"threshold":9,"adjustment":3}]}`},
	{fsm.Policy{}, "groups/shop/policies/b", "policy shop/b", `{"type":"predictive","metric":"twice","formula":"2 * cpu","target":50,"above":3}`},
	{fsm.Policy{}, "groups/shop/policies/c", "policy shop/c", `{"type":"schedule","schedule":{"cron":"0 8 * * *","timeZone":"UTC","duration":"1h","floor":2,"ceiling":4}}`},
	{fsm.Cron{}, "groups/web/crons/sweep", "cron web/sweep", `{"at":"0 3 * * *","timeZone":"UTC","command":["@sample"],"resources":{"cpu":1},"timeout":"1m","deadline":"5m","overlap":true,"paused":true}`},
	{fsm.Keyspace{}, "keyspaces/a", "keyspace a", `{"inMemory":true,"quotaMiB":9,"eviction":"allkeys-random","database":3,"placement":"ring","frozen":true,"shards":16,"transactions":"atomic"}`},
	{fsm.Keyspace{}, "keyspaces/b", "keyspace b", `{"replication":"multi","strategy":"range","splits":["5"],"numeric":true}`},
	{fsm.Keyspace{}, "keyspaces/c", "keyspace c", `{"owners":"web","releaseTimeout":"7s","strategy":"directory","directory":{"x":1},"shardNames":{"eu":1},"shards":16}`},
	{fsm.NodePool{}, "pools/workers", "pool workers", `{"provider":"command","params":{"size":"s"},"min":1,"max":5,"resources":{"cpu":4,"memoryMiB":8192},"zones":["a"],
		"labels":{"disk":"ssd"},"price":1,"spare":{"cpu":1},"rate":2,"removeAfter":"1h","joinTimeout":"1h","voters":true,"suspended":true}`},
	{fsm.BackupSchedule{}, "backup-schedules/a", "backup-schedule a", `{"at":"0 3 * * *","timeZone":"UTC","dir":"/backups","keep":3,"exclude":["keyspace/a"],"timeout":"1h","paused":true}`},
	{fsm.BackupSchedule{}, "backup-schedules/b", "backup-schedule b", `{"at":"0 3 * * *","paused":true,"s3":{"endpoint":"https://s3.test","bucket":"b","prefix":"p","region":"r","accessKeyId":"id","secret":"bucket","uploadOnly":true}}`},
})

// withOtherKinds adds the sample of each kind with a PUT that a list lacks, after its patch.
func withOtherKinds(list []resourceSample) []resourceSample {
	for _, s := range kindtest.Samples() {
		isListed := slices.ContainsFunc(list, func(r resourceSample) bool { return reflect.TypeOf(r.of) == s.Kind.Type })
		if isListed || s.Except["rest"] != "" {
			continue
		}

		var fields map[string]any
		_ = errors.Join(json.Unmarshal(s.Fields, &fields), json.Unmarshal(s.Patch, &fields)) // its PUT fails then
		list = append(list, resourceSample{reflect.Zero(s.Kind.Type).Interface(), strings.TrimPrefix(s.Path(), "/v1/"), s.Kind.Name + " " + s.Name, jsonText(fields)})
	}
	return list
}

// newWithSamples returns an API that has all resourceSamples.
func newWithSamples(t *testing.T) *api {
	a := withKey(newAPI(t, func(c *httpapi.Config) { c.Notifiers, c.TokenFile = anyURL{}, tokenFile(t, goodTokens) }))
	a.cluster.Secure()
	key, _ := a.cluster.State().NewestKey()
	for _, name := range []string{"key", "hook", "beat", "bucket", "pem", "users"} {
		a.cluster.Must(fsm.PutSecret{Secret: name, Key: key.DataKey, Sealed: []byte("x")})
	}
	a.cluster.Must(fsm.PutArtifact{Artifact: fsm.Artifact{Digest: sampleDigest, Programs: map[string]string{"run": ""}}, Sent: true})

	for _, s := range resourceSamples {
		existed := a.do("GET", "/v1/"+s.path, "", asAdmin).Code == 200 // a group with durable keys creates its keyspaces
		if w := a.do("PUT", "/v1/"+s.path, s.body, asAdmin); w.Code != 201 && (w.Code != 200 || !existed) {
			t.Fatalf("%s: %s", s.path, w.Body)
		}
	}
	return a
}

// settingsOf returns the fields of a struct that clients can set, by their names in JSON.
func settingsOf(t reflect.Type) map[string]reflect.Type {
	settings := map[string]reflect.Type{}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		if !httpapi.IsReadOnly(t.Name(), name) {
			settings[name] = f.Type
		}
	}
	return settings
}

// eachSetting visits the settings in a decoded value, inner ones first.
func eachSetting(t reflect.Type, value any, visit func(owner string, object map[string]any, name string)) {
	object, _ := value.(map[string]any)
	switch t.Kind() {
	case reflect.Pointer:
		eachSetting(t.Elem(), value, visit)
	case reflect.Slice, reflect.Map:
		list, _ := value.([]any)
		for _, element := range slices.AppendSeq(list, maps.Values(object)) {
			eachSetting(t.Elem(), element, visit)
		}
	case reflect.Struct:
		for name, inner := range settingsOf(t) {
			if object[name] != nil {
				eachSetting(inner, object[name], visit)
				visit(t.Name(), object, name)
			}
		}
	}
}

// read returns the stored settings and their ETag.
func (s resourceSample) read(a *api) (map[string]any, string) {
	w := a.do("GET", "/v1/"+s.path, "", asAdmin)
	row := want[map[string]any](a.t, w, 200)
	settings := settingsOf(reflect.TypeOf(s.of))
	maps.DeleteFunc(row, func(name string, _ any) bool { return settings[name] == nil })
	return row, w.Header().Get("ETag")
}

// write sends settings in one of several ways, and returns nil if the resource has no such way.
func (s resourceSample) write(a *api, way string, row map[string]any, etag, who string) *httptest.ResponseRecorder {
	body := jsonText(row)
	kind, name, _ := strings.Cut(s.ref, " ")
	switch {
	case way == "PUT", way == "PATCH":
		return a.do(way, "/v1/"+s.path, body, asAdmin, who)
	case way == "If-Match":
		return a.do("PUT", "/v1/"+s.path, body, asAdmin, who, "If-Match: "+etag)
	case (way == "plan" || way == "apply") && s.ref != "":
		return a.do("POST", "/v1/"+way, files(s.ref+" "+body), asAdmin, who)
	case way == "deploy" && (kind == "group" || kind == "template"):
		patch := maps.Clone(row)
		delete(patch, "template")
		delete(patch, "version")
		return a.do("POST", "/v1/groups/"+name+"/deploy", jsonText(map[string]any{kind: patch}), asAdmin, who)
	}
	return nil
}

func jsonText(v any) string {
	raw, _ := json.Marshal(v)
	return string(raw)
}

// TestOlderClientsKeepEveryNewerField omits each field alone as a client of the level below it, and
// then all that each release does not know. No way of writing may change the resource.
func TestOlderClientsKeepEveryNewerField(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	a := newWithSamples(t)
	for _, s := range resourceSamples {
		stored, etag := s.read(a)
		check := func(row map[string]any, omitted, who string) {
			for _, way := range []string{"PUT", "If-Match", "PATCH", "plan", "apply", "deploy"} {
				w := s.write(a, way, row, etag, who)
				if w == nil {
					continue
				}

				var after map[string]any
				after, etag = s.read(a)
				if w.Code != 200 || strings.Contains(w.Body.String(), `"changed"`) || !reflect.DeepEqual(after, stored) {
					t.Fatalf("%s of %s without %s (%s): %s\n got %v\nwant %v", way, s.path, omitted, who, w.Body, after, stored)
				}
			}
		}

		row, _ := s.read(a)
		eachSetting(reflect.TypeOf(s.of), row, func(owner string, object map[string]any, name string) {
			level := fsm.LevelOf("field " + owner + "." + name)
			if level == fsm.LevelFirst || httpapi.ElementKeys[owner] == name {
				return
			}
			value := object[name]
			delete(object, name)
			check(row, owner+"."+name, atLevel(level-1))
			object[name] = value
		})

		for who, level := range map[string]int{asFirstCLI: 1, asSecondCLI: 10, asCurl: 11} {
			row, _ := s.read(a)
			eachSetting(reflect.TypeOf(s.of), row, func(owner string, object map[string]any, name string) {
				if fsm.LevelOf("field "+owner+"."+name) > level {
					delete(object, name)
				}
			})
			check(row, "any newer field", who)
		}
	}
}

// TestSamplesHaveEveryNewerField keeps the test above complete when a field, a list or a resource is added.
func TestSamplesHaveEveryNewerField(t *testing.T) {
	a := newWithSamples(t)
	isSet := map[string]bool{}
	for _, s := range resourceSamples {
		row, _ := s.read(a)
		eachSetting(reflect.TypeOf(s.of), row, func(owner string, _ map[string]any, name string) { isSet[owner+"."+name] = true })
	}

	var walk func(reflect.Type)
	walk = func(of reflect.Type) {
		switch of.Kind() {
		case reflect.Pointer, reflect.Map, reflect.Slice:
			element := of.Elem()
			if of.Kind() == reflect.Slice && element.Kind() == reflect.Struct && settingsOf(element)[httpapi.ElementKeys[element.Name()]] == nil {
				t.Errorf("elementKeys has no field of %s", element)
			}
			walk(element)
		case reflect.Struct:
			for name, inner := range settingsOf(of) {
				field := of.Name() + "." + name
				if !isSet[field] && fsm.LevelOf("field "+field) != fsm.LevelFirst {
					t.Errorf("set %s in one of resourceSamples, or mark it read-only", field)
				}
				walk(inner)
			}
		}
	}

	actions := []reflect.Type{
		reflect.TypeFor[client.Heartbeat](), reflect.TypeFor[client.MaintenanceRequest](),
		reflect.TypeFor[client.ProtectRequest](), reflect.TypeFor[client.SuspendRequest](), reflect.TypeFor[client.PinRequest](),
	}
	for _, body := range httpapi.PutBodies() {
		if !slices.Contains(actions, body) {
			walk(body)
		}
	}
}

func atLevel(level any) string { return fmt.Sprint(client.HeaderFeatureLevel, ": ", level) }
