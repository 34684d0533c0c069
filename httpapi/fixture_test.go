package httpapi_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/httpapi/httpapitest"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
)

// fixture is an API in which the example of one operation succeeds, with the request of that example.
type fixture struct {
	*api
	method, path string // the path is filled in, and has the example's query
	body, media  string
	headers      []string

	disks *httpapitest.Disks
	// names has the values of the parameters of paths.
	names map[string]string
	// renamed replaces the IDs of examples by those of this cluster.
	renamed *strings.Replacer
}

// newFixture has a resource of every kind, under the names of the examples, and is prepared for one operation.
func newFixture(t *testing.T, id string, change ...func(*httpapi.Config)) *fixture {
	t.Helper()
	f := &fixture{disks: &httpapitest.Disks{}}
	f.api = newAPI(t, append([]func(*httpapi.Config){withAllParts(t, f.disks)}, change...)...)
	machine := f.populate()
	f.renamed = strings.NewReplacer(
		httpapi.PathExamples["instance"], httpapitest.InstanceID(1),
		httpapi.PathExamples["machine"], machine,
		`If-Match: "1"`, anyRevision,
	)

	for _, p := range preparations {
		if slices.Contains(strings.Fields(p.operations), id) {
			p.prepare(f)
		}
	}
	f.readExample(operationOf(t, id))
	return f
}

// try sends the example, with more headers or other values for its own.
func (f *fixture) try(headers ...string) *httptest.ResponseRecorder {
	return f.do(f.method, f.path, f.body, slices.Concat(f.headers, headers)...)
}

// fill puts the names of the fixture's example into the path of any route.
func (f *fixture) fill(path string) string {
	for name, value := range f.names {
		path = strings.ReplaceAll(path, "{"+name+"}", value)
	}
	return path
}

func (f *fixture) readExample(op documented) {
	f.names = map[string]string{}
	for name, value := range httpapi.PathExamples {
		f.names[name] = f.renamed.Replace(value)
	}

	query := url.Values{}
	for _, p := range op.Parameters {
		if p.Example == nil {
			continue
		}
		value := f.renamed.Replace(fmt.Sprint(p.Example))
		switch p.In {
		case "path":
			f.names[p.Name] = value
		case "query":
			query.Set(p.Name, value)
		case "header":
			f.headers = append(f.headers, f.renamed.Replace(p.Name+": "+value))
		}
	}
	f.method = op.Method
	f.path = strings.TrimSuffix(f.fill(op.Path)+"?"+query.Encode(), "?")

	for media, body := range op.RequestBody.Content {
		f.media = media
		f.headers = append(f.headers, "Content-Type: "+media)
		switch {
		case body.File != "":
			f.body = f.file(body.File)
		case strings.HasSuffix(media, "json"):
			f.body = f.renamed.Replace(string(body.Example))
		default:
			must(f.t, json.Unmarshal(body.Example, &f.body))
		}
	}
}

// file returns the content of a file that an example names.
func (f *fixture) file(name string) string {
	if !strings.HasSuffix(name, ".snapshot") {
		return "test" // the example's SHA-256 is that of this text
	}
	var snapshot bytes.Buffer
	must(f.t, f.cluster.State().WriteSnapshot(&snapshot))
	return snapshot.String()
}

// succeed sends a request that must work.
func (f *fixture) succeed(method, path, body string, headers ...string) {
	f.t.Helper()
	if w := f.do(method, path, body, headers...); w.Code/100 != 2 {
		f.t.Fatalf("%s %s: status %d: %s", method, path, w.Code, w.Body)
	}
}

// populate adds to the group web of [newAPI] what the examples name. It returns the ID of the pool's machine.
func (f *fixture) populate() (machine string) {
	c := f.cluster
	c.Node(fsm.Node{Name: "n2"})
	c.Node(fsm.Node{Name: "n3"})
	c.Secure()
	key, _ := c.State().NewestKey()
	c.Must(cookieKey(1), fsm.UpdateKeyChain{Replaces: key.Revision, Recovery: []byte{1}})
	httpapitest.Orders(c)
	c.VolumeGroup("db")
	c.RunOnVolumes("db", "db-1", "n2")
	c.Must(fsm.StartRun{Group: "web", Command: []string{"/bin/true"}})

	const bytesBody = "Content-Type: application/octet-stream"
	f.succeed(http.MethodPut, "/v1/secrets/example-password", "first", bytesBody)
	f.succeed(http.MethodPut, "/v1/secrets/chat-url", "https://chat.example.com/hook", bytesBody)
	f.succeed(http.MethodPut, "/v1/artifacts/"+httpapi.PathExamples["sha256"], f.file("app.tar.gz"), bytesBody)
	f.succeed(http.MethodPut, "/v1/notifiers/ops", `{"urlSecret":"chat-url"}`)
	f.succeed(http.MethodPut, "/v1/groups/web/crons/sweep", `{"at":"0 4 * * *","command":["/bin/true"]}`)
	f.succeed(http.MethodPut, "/v1/backup-schedules/nightly", `{"at":"0 4 * * *","dir":"backups"}`)
	f.succeed(http.MethodPost, "/v1/acme", `{"email":"team@example.com","directory":"https://ca.test/directory"}`)
	f.succeed(http.MethodPut, "/v1/groups/shop", `{"template":"web","minSize":0,"maxSize":1,"service":{"hosts":["shop.example.com"],"https":{}}}`)
	f.succeed(http.MethodPost, "/v1/tokens", `{"name":"ci","role":"deployer"}`)
	f.succeed(http.MethodPost, "/v1/invitations", "")
	f.succeed(http.MethodPost, "/v1/groups/web/history", "t_seconds,cpu\n0,40\n60,90\n120,30", "Content-Type: text/csv")
	f.useSessions("shared")
	f.succeed(http.MethodPut, "/v1/groups/web/sessions/alice/data", "x", bytesBody)

	f.succeed(http.MethodPut, "/v1/pools/workers", `{"provider":"command","max":4,"resources":{"cpu":4,"memoryMiB":8192}}`)
	return c.RequestMachines("workers", 1, "2 instances of web lack capacity")[0]
}

// useSessions gives the group web sessions of a strategy, and routes one of them.
func (f *fixture) useSessions(strategy string) {
	f.succeed(http.MethodPatch, "/v1/groups/web", `{"service":{"stickiness":{"strategy":"`+strategy+`"}}}`)
	f.succeed(http.MethodPost, "/v1/groups/web/sessions/alice/route", "")
}

// preparations bring about the situations that some operations need and others exclude.
var preparations = []struct {
	operations string
	prepare    func(*fixture)
}{
	{"get-session delete-session", func(f *fixture) { f.useSessions("sticky") }},
	{"get-maintenance end-maintenance", func(f *fixture) { f.succeed(http.MethodPut, "/v1/groups/web/maintenance", "") }},
	{"resume-autoscaler list-suspensions", func(f *fixture) { f.suspend("/v1/autoscaler") }},
	{"resume-scaling", func(f *fixture) { f.suspend("/v1/groups/web") }},
	{"resume-policy", func(f *fixture) { f.suspend("/v1/groups/web/policies/busy") }},
	{"unprotect-instance", func(f *fixture) {
		f.succeed(http.MethodPut, "/v1/instances/"+httpapitest.InstanceID(1)+"/protection", `{}`)
	}},
	{"undrain-node", func(f *fixture) { f.succeed(http.MethodPost, "/v1/nodes/n2/drain", "") }},
	{"remove-node", func(f *fixture) {
		f.removeVolume()
		f.cluster.Must(fsm.NodeDown{Node: "n2", Incarnation: 1, Term: fsmtest.Term})
	}},
	{"undelete-pool", func(f *fixture) { f.succeed(http.MethodDelete, "/v1/pools/workers", "") }},
	{"delete-group", func(f *fixture) { f.succeed(http.MethodDelete, "/v1/keyspaces/orders", "") }},
	{"delete-template", func(f *fixture) { f.succeed(http.MethodPut, "/v1/templates/old-web", `{"command":"@sample"}`) }},
	{"launch-instance", func(f *fixture) {
		done := fsm.RolloutProgress{State: fsm.RolloutSucceeded}
		f.cluster.Must(fsm.AdvanceRollout{Group: "web", Term: fsmtest.Term, Revision: fsm.AnyRevision, RolloutProgress: done})
	}},
	{"reset-cron", (*fixture).blockCron},

	{"rollback-group promote-group pause-group resume-group", func(f *fixture) { f.cluster.BeginRollout("web") }},
	{"resume-group", func(f *fixture) { f.succeed(http.MethodPost, "/v1/groups/web/pause", "") }},
	{"retry-run accept-run", (*fixture).failFirstRun},

	{"unpin-shard", func(f *fixture) {
		f.succeed(http.MethodPut, "/v1/keyspaces/orders/shards/3/pin", `{"instance":"`+httpapitest.InstanceID(1)+`"}`)
	}},
	{"get-keyspace-load", func(f *fixture) {
		f.succeed(http.MethodPatch, "/v1/groups/web", `{"service":{"routeByShard":{"keyspace":"orders","key":"path:1"}}}`)
	}},
	{"change-durable-keys drop-durable-responses save-durable-turn send-to-durable-keys", func(f *fixture) {
		service := &fsm.Service{Hosts: []string{"auction.test"}, RouteByShard: &fsm.ShardRoute{Key: "path:2", Durable: true}}
		f.cluster.Must(fsm.PutGroup{Group: fsm.Group{Name: "auction", Template: "web", MaxSize: 1, Service: service}})
	}},
	{"get-reshard abort-reshard", func(f *fixture) { f.succeed(http.MethodPost, "/v1/keyspaces/orders/reshard", `{"shards":20}`) }},

	{"cancel-volume-move", func(f *fixture) { f.cluster.Must(fsm.MoveVolumes{Group: "db", To: "n3"}) }},
	{"abandon-volume adopt-volume", func(f *fixture) {
		f.cluster.StopVolumeUsers("db")
		f.cluster.ReportVolumes("db", "gone")
	}},
	{"adopt-volume", func(f *fixture) {
		f.disks.Add(client.VolumeDirectory{Group: "db", Name: "data", ID: f.volume().ID, Node: "n3", Generation: 1, State: client.DirectoryActive})
	}},
	{"delete-volume", (*fixture).detachVolume},
	{"skip-dump revert-volumes", (*fixture).restoreVolume},
	{"revert-volumes", func(f *fixture) { f.cluster.Must(fsm.FinishLoad{Group: "db"}) }},
}

func (f *fixture) suspend(path string) {
	f.succeed(http.MethodPut, path+"/suspension", `{"reason":"test"}`)
}

func (f *fixture) detachVolume() {
	f.cluster.StopVolumeUsers("db")
	f.succeed(http.MethodPost, "/v1/groups/db/deploy?changeVolumes=true", `{"template":{"volumes":null}}`)
}

func (f *fixture) removeVolume() {
	f.detachVolume()
	f.succeed(http.MethodDelete, dataVolume, "", anyRevision)
}

// restoreVolume leaves the group db waiting for its dump.
func (f *fixture) restoreVolume() {
	f.cluster.StopVolumeUsers("db")
	f.succeed(http.MethodPost, "/v1/groups/db/deploy", `{"template":{"backup":{"dump":["/dump"],"restore":["/load"]}}}`)
	f.cluster.Must(fsm.CommitBackup{Backup: "b", Loads: []fsm.PlannedLoad{{Group: "db", Replaces: f.volume().ID}}})
	f.cluster.RunOnVolumes("db", "db-2", "n2")
}

// blockCron leaves the cron sweep ahead of the nodes' clocks.
func (f *fixture) blockCron() {
	cron, err := f.cluster.State().LookupCron("web", "sweep")
	must(f.t, err)
	f.cluster.Must(fsm.RecordCronBlocked{Term: fsmtest.Term, Group: "web", Cron: "sweep", Revision: cron.Revision, Since: f.cluster.Now().Add(-time.Hour)})
}

// failFirstRun adds the group migrating, whose rollout waits for a decision about its runFirst command.
func (f *fixture) failFirstRun() {
	const group = "migrating"
	f.succeed(http.MethodPost, "/v1/groups/"+group+"/deploy", `{"template":{"command":"/app","runFirst":{"command":["/app","migrate"]}}}`)
	f.cluster.Must(fsm.PlaceRun{Group: group, Run: 1, Term: fsmtest.Term, ID: "01RUN", Node: "n1"}, fsm.StopRun{Group: group, Run: 1})
}
