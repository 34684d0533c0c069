//go:build linux

package e2e_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// durability is the hardest event that something survives. Each implies the ones before it.
type durability string

const (
	// inMemory survives while some node runs.
	inMemory durability = "memory"
	// whileRunning survives while the instances run; it may also expire within days.
	whileRunning durability = "running"
	// onDisk survives in the data directories, for ever.
	onDisk durability = "disk"
	// inBackup also survives a restore into a new cluster.
	inBackup durability = "backup"
)

var durabilities = []durability{inMemory, whileRunning, onDisk, inBackup}

// inventory is what a release has reported of its contents, and what it has handed to users.
type inventory struct {
	Time       time.Time
	Responses  []response
	Cookies    []page
	Tokens     map[string]string
	Invitation string
	// Cursor leads to the second template; ETag is that of the template late.
	Cursor, ETag string
	Turns        *turnInventory  `json:",omitempty"`
	Tasks        *taskInventory  `json:",omitempty"`
	Indexes      *indexInventory `json:",omitempty"`
}

// response is what a release returned for a GET.
type response struct {
	Path     string
	Survives durability
	// Grows says that lists may gain items.
	Grows bool `json:",omitempty"`
	// Volatile are fields that change by themselves.
	Volatile []string `json:",omitempty"`
	Body     json.RawMessage
}

// inventoryPaths lists what is compared.
func (f *releaseFleet) inventoryPaths() []response {
	var list []response
	add := func(r response, format string, names ...string) {
		for _, name := range names {
			r.Path = fmt.Sprintf(format, name)
			list = append(list, r)
		}
	}

	groups := []string{"web", "carts", "idle", "pinned"}
	templates := []string{"web", "plain", "pinned", "late"}
	if f.hasSite() {
		groups, templates = append(groups, "site"), append(templates, "site")
	}
	if f.secured() {
		groups, templates = append(groups, "tool", "staged"), append(templates, "tool", "staged")
	}
	if f.hasOperations() {
		groups, templates = append(groups, "store", "shop"), append(templates, "store", "shop")
		list = f.operationsPaths()
	}
	if f.hasProjects() {
		groups, templates = append(groups, projectGroups...), append(templates, projectGroups...)
	}
	if f.hasApplications() {
		groups, templates = append(groups, applicationGroups...), append(templates, applicationGroups...)
		list = append(list, f.applicationPaths()...)
	}
	if f.hasDurableKeys() { // without the instances, which a restart of their agent replaces
		list = append(list, f.durablePaths()...)
	}
	if f.hasTurns() {
		list = append(list, f.turnPaths()...)
	}
	if f.hasTasks() {
		list = append(list, f.taskPaths()...)
	}
	if f.hasIndexes() {
		list = append(list, f.indexPaths()...)
	}
	var users []string
	for k := range sessionCount {
		users = append(users, fmt.Sprint("user-", k))
	}

	add(response{Survives: inBackup}, "/v1/templates/%s", templates...)
	add(response{Survives: inBackup}, "/v1/groups/%s", groups...)
	add(response{Survives: inBackup}, "/v1/groups/%s/policies", groups...)
	add(response{Survives: inBackup, Grows: true}, "/v1/groups/%s/activities?limit=100", groups...)
	add(response{Survives: whileRunning, Volatile: []string{"revision", "updatedAt"}}, "/v1/groups/%s/instances?state=running", groups...)
	add(response{Survives: whileRunning, Volatile: []string{"seen"}}, "/v1/groups/web/sessions/%s", users...)
	add(response{Survives: whileRunning}, "/v1/groups/carts/sessions/%s/data", append(users, "late")...)
	if !f.secured() {
		return list
	}

	add(response{Survives: inBackup}, "/v1/templates/%s/versions", templates...)
	add(response{Survives: inBackup}, "/v1/groups/%s/rollouts", "web", "pinned", "tool")
	// A new leader starts the canary's step again.
	add(response{Survives: whileRunning, Volatile: []string{"revision", "shareSince"}}, "/v1/groups/%s/rollouts", "staged")
	add(response{Survives: inBackup}, "/v1/groups/%s/runs", "tool")
	add(response{Survives: inBackup}, "/v1/%s", "secrets", "autoscaler/suspensions")
	keyspaces := append(slices.Clone(keptKeyspaces), "files")
	add(response{Survives: onDisk}, "/v1/keyspaces/%s", keyspaces...)
	add(response{Survives: inBackup, Volatile: []string{"id", "reshard"}}, "/v1/keyspaces/%s", keyspaces...) // in a new cluster they are new and empty
	add(response{Survives: onDisk}, "/v1/%s", "tokens", "artifacts", "cluster/authority")
	add(response{Survives: onDisk}, "/v1/keyspaces/%s/keys?prefix=key-&limit=100", "orders", "regions", "tenants", "likes")
	add(response{Survives: onDisk}, "/v1/keyspaces/orders/keys?prefix=%s", "lock", "bytes")
	add(response{Survives: inMemory}, "/v1/keyspaces/%s/keys?prefix=key-&limit=100", "cache")
	add(response{Survives: whileRunning}, "/v1/keyspaces/%s/shards", "files")
	add(response{Survives: whileRunning}, "/v1/%s", "invitations")
	add(response{Survives: whileRunning, Grows: true}, "/v1/audit?limit=1000&%s", "name=tool", "name=password", "actor=reports")
	return list
}

// takeInventory asks the release for all that it has, and saves the files that it exports.
func (f *releaseFleet) takeInventory(inv *inventory) {
	f.t.Helper()
	f.whole()
	n := f.nodes[0]
	for _, r := range f.inventoryPaths() {
		eventually(f.t, settleDeadline, "GET "+r.Path, func() (err error) {
			r.Body, err = n.document(r.Path)
			return err
		})
		inv.Responses = append(inv.Responses, r)
	}

	inv.Time = time.Now().UTC()

	first, err := n.cli().ListTemplates(f.t.Context(), client.WithLimit(1))
	must(f.t, err)
	late, err := n.cli().GetTemplate(f.t.Context(), "late")
	must(f.t, err)
	inv.Cursor, inv.ETag = first.Next, fmt.Sprintf(`"%d"`, late.Revision)

	if f.secured() {
		f.mustRun(f.old, "export exported")
		f.writeFile("orders.jsonl", f.mustRun(f.old, "kv export orders"))
		f.writeFile("decisions.jsonl", f.mustRun(f.old, "decision export web"))
		f.writeFile("history.csv", f.mustRun(f.old, "history export web --metric visitors"))
	}
}

// document returns the body of a GET as JSON; one of another type becomes a string.
func (n *node) document(path string) (json.RawMessage, error) {
	answer, err := n.call(http.MethodGet, path, "")
	if err != nil {
		return nil, err
	}
	if json.Valid(answer.Body) {
		return answer.Body, nil
	}
	return json.Marshal(string(answer.Body))
}

// compare checks that every node returns all of the inventory that survives an event.
// Later versions may add fields. Fields that are named in ignored may differ.
func (f *releaseFleet) compare(inv *inventory, event durability, ignored ...string) {
	f.t.Helper()
	f.whole()
	compared := 0
	for _, r := range inv.Responses {
		if slices.Index(durabilities, r.Survives) < slices.Index(durabilities, event) {
			continue
		}
		compared++
		c := comparison{grows: r.Grows, ignored: slices.Concat(ignored, r.Volatile)}
		for _, n := range f.nodes {
			var body json.RawMessage
			eventually(f.t, settleDeadline, "GET "+r.Path+" at "+n.name, func() (err error) {
				body, err = n.document(r.Path) // a node that has just started may refuse for a moment
				return err
			})
			if diff := c.differences("", decodeAny(f.t, r.Body), decodeAny(f.t, body)); len(diff) > 0 {
				f.t.Errorf("%s at %s:\n%s", r.Path, n.name, strings.Join(diff[:min(len(diff), 8)], "\n"))
				break
			}
		}
	}
	if compared == 0 {
		f.t.Fatal("the inventory is empty")
	}
	if _, err := f.any().GetTemplate(f.t.Context(), "gone"); client.CodeOf(err) != fsm.NotFound {
		f.t.Errorf("a deleted template: %v", err)
	}
	f.t.Logf("%d responses of %s compared at each node", compared, f.from.Name())
}

func decodeAny(t testing.TB, document []byte) (v any) {
	t.Helper()
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	must(t, decoder.Decode(&v))
	return v
}

// comparison finds what a JSON value has lost.
type comparison struct {
	grows   bool
	ignored []string
}

func (c comparison) differences(at string, was, is any) (diff []string) {
	switch was := was.(type) {
	case map[string]any:
		object, ok := is.(map[string]any)
		if !ok {
			break
		}
		for _, field := range slices.Sorted(maps.Keys(was)) {
			if !slices.Contains(c.ignored, field) {
				diff = append(diff, c.differences(at+"."+field, was[field], object[field])...)
			}
		}
		return diff

	case []any:
		items, ok := is.([]any)
		if !ok || (!c.grows && len(items) != len(was)) {
			break
		}
		for k, item := range was {
			matches := func(other any) bool { return len(c.differences("", item, other)) == 0 }
			if !c.grows {
				diff = append(diff, c.differences(fmt.Sprintf("%s[%d]", at, k), item, items[k])...)
			} else if !slices.ContainsFunc(items, matches) {
				diff = append(diff, fmt.Sprintf("%s lacks %v", at, item))
			}
		}
		return diff
	}

	if reflect.DeepEqual(was, is) {
		return nil
	}
	return []string{fmt.Sprintf("%s was %.300s, is %.300s", at, fmt.Sprint(was), fmt.Sprint(is))}
}

// TestComparison plants each kind of loss.
func TestComparison(t *testing.T) {
	const was = `{"items":[{"a":1,"seen":1},{"a":18446744073709551615}]}`
	for _, k := range []struct {
		is          string
		grows, lost bool
	}{
		{is: `{"items":[{"a":1,"seen":2,"new":0},{"a":18446744073709551615}],"new":0}`},
		{is: `{"items":[{"a":0},{"a":18446744073709551615},{"a":1}]}`, grows: true},
		{is: `{"items":[{"a":1},{"a":18446744073709551615},{"a":0}]}`, lost: true},
		{is: `{"items":[{"a":1},{"a":18446744073709551614}]}`, lost: true},
		{is: `{"items":[{"a":1},{}]}`, lost: true},
		{is: `{"items":[{"a":1},{"a":2},{"a":3}]}`, grows: true, lost: true},
		{is: `{}`, lost: true},
	} {
		c := comparison{grows: k.grows, ignored: []string{"seen"}}
		diff := c.differences("", decodeAny(t, []byte(was)), decodeAny(t, []byte(k.is)))
		if k.lost != (len(diff) > 0) {
			t.Errorf("%s, grows %v: %q", k.is, k.grows, diff)
		}
	}
}

// stillHonours uses what the release has handed to users, and which does not expire.
func (f *releaseFleet) stillHonours(inv *inventory) {
	t, n := f.t, f.nodes[0]
	t.Helper()
	want := "pinned"
	if f.hasProjects() {
		want = "blog-front"
	}
	second, err := n.cli().ListTemplates(t.Context(), client.WithLimit(1), client.WithCursor(inv.Cursor))
	if err != nil || len(second.Items) != 1 || second.Items[0].Name != want {
		t.Errorf("the cursor leads to %+v, %v; want the template %s", second, err, want)
	}
	same := `{"driver":"process","command":"@sample","labels":{"written":"last"}}`
	if _, err := n.call(http.MethodPut, "/v1/templates/late", same, client.WithHeader("If-Match", inv.ETag)); err != nil {
		t.Errorf("the ETag: %v", err)
	}
	if !f.secured() {
		return
	}

	for _, k := range []struct {
		token, method, path string
		want                fsm.Kind
	}{
		{"anna", http.MethodGet, "/v1/tokens", ""},
		{"reports", http.MethodGet, "/v1/keyspaces/orders/keys/key-1", ""},
		{"reports", http.MethodDelete, "/v1/keyspaces/orders/keys/key-1", fsm.Forbidden},
		{"ci", http.MethodDelete, "/v1/templates/late", fsm.Forbidden},
		{"revoked", http.MethodGet, "/v1/templates", fsm.Unauthorized},
	} {
		c, err := client.New(client.Config{Endpoints: []string{n.api()}, Token: inv.Tokens[k.token]})
		must(t, err)
		_, err = c.Raw(t.Context(), k.method, k.path, nil)
		c.Close()
		if client.CodeOf(err) != k.want {
			t.Errorf("token %s, %s %s: got %v, want %q", k.token, k.method, k.path, err, k.want)
		}
	}

	_, err = n.call(http.MethodPut, "/v1/keyspaces/orders/keys/lock", "bob", client.IfAbsent())
	if err == nil || !slices.Contains([]fsm.Kind{fsm.Conflict, fsm.StaleRevision}, client.CodeOf(err)) {
		t.Errorf("taking a lock that is held: %v", err)
	}
	if out := f.mustRun(present(), "run tool -- tool again"); !strings.Contains(out, "did again") {
		t.Errorf("the artifact prints %q", out)
	}
	if f.hasOperations() {
		f.stillOperates()
	}
	if f.hasProjects() {
		f.stillServesProjects()
		f.keepsPin()
	}
	if f.hasApplications() {
		f.checksTraffic()
		f.stillRoutesByShard()
	}
	if f.hasDurableKeys() {
		f.stillRingsAlarms()
	}
	if f.hasTurns() {
		f.stillTakesTurns(inv)
	}
	if f.hasTasks() {
		f.stillRunsTasks(inv)
	}
	if f.hasIndexes() {
		f.stillReadsIndexes(inv.Indexes)
		f.keepsNameAndErasures()
	}
}

// keepsHistory checks that the imported load and the oldest decision are as the release exported them.
func (f *releaseFleet) keepsHistory() {
	f.t.Helper()
	want := strings.Join(strings.SplitAfter(f.readFile("history.csv"), "\n")[:1+len(importedLoad)], "")
	if got := f.mustRun(present(), "history export web --metric visitors"); !strings.HasPrefix(got, want) {
		f.t.Errorf("the history is\n%.300s\nwant\n%s", got, want)
	}

	was, is := oldestDecision(f.t, f.readFile("decisions.jsonl")), oldestDecision(f.t, f.mustRun(present(), "decision export web"))
	if diff := decisionComparison.differences("", was, is); len(diff) > 0 {
		f.t.Errorf("the oldest decision: %q", diff)
	}
}

// decisionComparison leaves out how often a decision was repeated, and its sentences, which are
// not stored: the reader words them.
var decisionComparison = comparison{ignored: []string{"count", "reason"}}

func oldestDecision(t testing.TB, exported string) any {
	t.Helper()
	lines := strings.Split(strings.TrimSpace(exported), "\n")
	return decodeAny(t, []byte(lines[len(lines)-1]))
}

// launchesWithSecret replaces the instance of tool, and checks that the new one has the secret's value.
func (f *releaseFleet) launchesWithSecret() {
	f.t.Helper()
	f.mustRun(present(), "group restart tool")
	eventually(f.t, settleDeadline, "an instance with the secret", func() error {
		for _, pid := range f.pids("tool") {
			env, err := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
			if err != nil || !bytes.Contains(env, []byte("PASSWORD="+secretValue+"\x00")) {
				return fmt.Errorf("process %d lacks it: %v", pid, err)
			}
			return nil
		}
		return errors.New("there is no instance")
	})
}

// keepsProcesses checks that each instance of the inventory is still the process that it was.
func (f *releaseFleet) keepsProcesses(inv *inventory) {
	f.t.Helper()
	kept, all := 0, 0
	for _, r := range inv.Responses {
		if !strings.Contains(r.Path, "/instances?") {
			continue
		}
		var list struct{ Items []fsm.Instance }
		must(f.t, json.Unmarshal(r.Body, &list))
		for _, i := range list.Items {
			all++
			if isInstance(i.PID, i.ID) {
				kept++
			}
		}
	}

	f.twins()
	f.t.Logf("%d of %d instances kept their pids", kept, all)
	if kept != all || all == 0 {
		f.t.Error("instances were replaced")
	}
}
