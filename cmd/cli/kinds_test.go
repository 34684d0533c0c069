package cli_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/async"
	"github.com/pacelinehq/paceline/internal/testing/kindtest"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// kindColumns are what every kind of resource does, unless its sample has the reason why not.
var kindColumns = map[string]func(*kindWorld, kindtest.Sample){
	"rest":     checkREST,
	"roles":    checkRoles,
	"if-match": checkIfMatch,
	"status":   checkStatusIsIgnored,
	"events":   checkEvents,
	"audit":    checkAudit,
	"files":    checkFiles,
	"prune":    checkPrune,
	"cli":      checkCommands,
	"ui":       checkUI,
	"restore":  checkRestore,
}

// TestEveryKindConforms also fails for an exception that is no longer needed.
func TestEveryKindConforms(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	for _, s := range kindtest.Samples() {
		for column, reason := range s.Except {
			if kindColumns[column] == nil || reason == "" {
				t.Errorf("%s: the exception %q has no column, or no reason", s.Kind.Name, column)
			}
		}

		for _, column := range slices.Sorted(maps.Keys(kindColumns)) {
			t.Run(s.Kind.Name+"/"+column, func(t *testing.T) {
				w := newKindWorld(t, "01PRODUCTION", fsm.NewestLevel).withBasics()
				found := conforms(func() { kindColumns[column](w, s) })

				switch reason := s.Except[column]; {
				case reason == "" && found != "":
					t.Error(found)
				case reason != "" && found == "":
					t.Errorf("it conforms; remove the exception %q", reason)
				}
			})
		}
	}
}

func request(method, path string, body ...byte) kindtest.Request {
	return kindtest.Request{Method: method, Path: path, Body: body}
}

// hasFields reports whether an object has the values of some JSON.
func hasFields(object map[string]any, raw []byte) bool {
	var fields map[string]any
	expect(json.Unmarshal(raw, &fields) == nil, "the sample has no fields")
	for name, value := range fields {
		if !reflect.DeepEqual(object[name], value) {
			return false
		}
	}
	return true
}

func checkREST(w *kindWorld, s kindtest.Sample) {
	w.want(http.StatusCreated, fsm.RoleAdmin, request(http.MethodPut, s.Path(), s.Fields...))
	w.want(http.StatusOK, fsm.RoleAdmin, request(http.MethodPut, s.Path(), s.Fields...))
	w.want(http.StatusPreconditionFailed, fsm.RoleAdmin, request(http.MethodPut, s.Path(), s.Fields...), "If-None-Match: *")
	expect(hasFields(w.get(s.Path()), s.Fields), "GET returns %v", w.get(s.Path()))

	list := w.want(http.StatusOK, fsm.RoleAdmin, request(http.MethodGet, path.Dir(s.Path()))).Body.String()
	expect(strings.Contains(list, `"name":"`+path.Base(s.Name)+`"`), "the list lacks it: %s", list)

	w.do(request(http.MethodPatch, s.Path(), s.Patch...))
	expect(hasFields(w.get(s.Path()), s.Patch), "after PATCH, GET returns %v", w.get(s.Path()))

	w.do(request(http.MethodDelete, s.Path()))
	expectGone(w, s)
}

func expectGone(w *kindWorld, s kindtest.Sample) {
	isGone := w.send(fsm.RoleAdmin, s.Read).Code == http.StatusNotFound
	expect(isGone || w.get(s.Path())["deleting"] == true, "it was not deleted")
}

// roleBelow has the next lower role.
var roleBelow = map[string]string{fsm.RoleOperator: fsm.RoleViewer, fsm.RoleDeployer: fsm.RoleOperator, fsm.RoleAdmin: fsm.RoleDeployer}

func checkRoles(w *kindWorld, s kindtest.Sample) {
	expect(s.Kind.Role == s.Writer, "the table of kinds says role %s", s.Kind.Role)
	w.do(s.Create...)
	w.do(s.Change...)

	w.want(http.StatusOK, s.Reader, s.Read)
	if s.Reader != fsm.RoleViewer {
		w.want(http.StatusForbidden, roleBelow[s.Reader], s.Read)
	}

	if s.Kind.Level != 0 {
		req := client.ApplyRequest{Items: []client.Description{{Kind: s.Kind.Name, Name: s.Name, Fields: s.Fields}}}
		body, _ := json.Marshal(req)

		var plan fsm.Plan // undoing the change may need a review
		res := w.want(http.StatusOK, fsm.RoleAdmin, request(http.MethodPost, "/v1/plan", body...))
		expect(json.Unmarshal(res.Body.Bytes(), &plan) == nil, "the plan is no object: %s", res.Body)
		req.Plan = plan.Hash
		body, _ = json.Marshal(req)

		w.want(http.StatusForbidden, roleBelow[s.Writer], request(http.MethodPost, "/v1/apply", body...))
		w.want(http.StatusOK, s.Writer, request(http.MethodPost, "/v1/apply", body...))
	}

	w.want(http.StatusForbidden, roleBelow[s.Writer], s.Write, w.ifMatch(s))
	w.want(succeeds, s.Writer, s.Write, w.ifMatch(s))
}

func checkIfMatch(w *kindWorld, s kindtest.Sample) {
	w.do(s.Create...)
	before := w.ifMatch(s)
	w.do(s.Change...)

	w.want(http.StatusPreconditionFailed, fsm.RoleAdmin, s.Write, before)
	w.want(succeeds, fsm.RoleAdmin, s.Write, w.ifMatch(s))
}

// changeStatus has the cluster change the resource by itself.
func changeStatus(w *kindWorld, s kindtest.Sample) {
	expect(s.Status.Command != "", "the sample has no change of status")
	before := w.ifMatch(s)

	revision := strings.Trim(strings.TrimPrefix(before, "If-Match: "), `"`)
	cmd, err := fsm.Envelope{Name: s.Status.Command, Body: bytes.ReplaceAll(s.Status.Body, []byte(`"REVISION"`), []byte(revision))}.Open()
	expect(err == nil, "%v", err)
	w.Must(cmd)
	expect(w.ifMatch(s) != before, "%s has not changed the resource", s.Status.Command)
}

func checkStatusIsIgnored(w *kindWorld, s kindtest.Sample) {
	put, oldClient := request(http.MethodPut, s.Path(), s.Fields...), client.HeaderFeatureLevel+": 1"
	for _, write := range []struct {
		kindtest.Request
		headers []string
	}{{put, nil}, {put, []string{oldClient}}, {s.Write, nil}, {request(http.MethodDelete, s.Path()), nil}} {
		w := newKindWorld(w.t, "01PRODUCTION", fsm.NewestLevel).withBasics()
		w.do(s.Create...)
		first := w.ifMatch(s)
		changeStatus(w, s)
		w.want(succeeds, fsm.RoleAdmin, write.Request, append(write.headers, first)...)
	}

	// A change of status hides no change of the settings before it.
	w.do(s.Create...)
	first := w.ifMatch(s)
	w.do(s.Change...)
	changeStatus(w, s)
	w.want(http.StatusPreconditionFailed, fsm.RoleAdmin, put, first)
}

// eventsSince returns the events of a kind after an index that a role gets, once the node has all.
func eventsSince(w *kindWorld, role, kind string, index uint64) (types []string) {
	marker := fmt.Sprint("marker-", w.State().Index())
	w.Must(fsm.RegisterNode{Node: fsm.Node{Name: marker, Incarnation: 1}})

	var list client.List[client.Event]
	for end := time.Now().Add(patience); len(list.Items) == 0 || list.Items[0].Node != marker; async.Sleep(w.t.Context(), time.Millisecond) {
		expect(time.Now().Before(end), "the events end with %v", list.Items)
		res := w.want(http.StatusOK, role, request(http.MethodGet, "/v1/events?type=node.joined,"+kind))
		list.Items = nil
		expect(json.Unmarshal(res.Body.Bytes(), &list) == nil, "%s", res.Body)
	}

	for _, e := range list.Items {
		if e.Index > index && e.Type != "node.joined" {
			types = append(types, e.Type)
		}
	}
	return types
}

func checkEvents(w *kindWorld, s kindtest.Sample) {
	steps := [][]kindtest.Request{s.Create, s.Change}
	if s.Kind.Prunable {
		steps = append(steps, []kindtest.Request{request(http.MethodDelete, s.Path())})
	}

	for _, step := range steps {
		index := w.State().Index()
		w.do(step...)
		expect(eventsSince(w, s.Reader, s.Kind.Name, index) != nil, "%s has no event", step[0].Method)
	}
	if s.Reader != fsm.RoleViewer {
		leaked := eventsSince(w, roleBelow[s.Reader], s.Kind.Name, 0)
		expect(leaked == nil, "role %s cannot read it, but gets %v", roleBelow[s.Reader], leaked)
	}
}

func checkAudit(w *kindWorld, s kindtest.Sample) {
	var tables []string
	w.Refuse = func(cmd fsm.Command) error { // applies it to a copy, whose audit records can be seen
		sealed, err := fsm.Seal(cmd, "", "")
		if err != nil {
			return err
		}

		m := fsm.NewMachine()
		m.Replace(w.State())
		entry := fsm.Entry{Time: w.Now(), Commands: []fsm.Envelope{sealed}}
		outcomes, err := m.Apply([]fsm.LogEntry{{Index: w.State().Index() + 1, Term: 1, Data: entry.Encode()}})
		for _, record := range outcomes[0].Audit {
			for _, row := range record.Rows {
				tables = append(tables, row.Table)
			}
		}
		return err
	}

	steps := [][]kindtest.Request{s.Create, s.Change}
	if s.Kind.Prunable {
		steps = append(steps, []kindtest.Request{request(http.MethodDelete, s.Path())})
	}
	for _, step := range steps {
		tables = nil
		w.do(step...)
		expect(slices.Contains(tables, s.Kind.Table), "the audit trail of %s has rows of %v", step[0].Method, tables)
	}
}

// describe returns a file with the sample, after some patches.
func describe(w *kindWorld, s kindtest.Sample, patches ...json.RawMessage) string {
	fields := map[string]any{"kind": s.Kind.Name}
	for _, raw := range append([]json.RawMessage{s.Fields}, patches...) {
		expect(json.Unmarshal(raw, &fields) == nil, "the sample has no fields")
	}

	if strings.Contains(s.Kind.Path, "{") {
		fields["name"] = path.Base(s.Name)
	}
	if group, _, isOfGroup := strings.Cut(s.Name, "/"); isOfGroup {
		fields["group"] = group
	}

	raw, _ := json.Marshal(fields)
	return w.file("sample.json", string(raw))
}

const exitDiffers = 10

func checkFiles(w *kindWorld, s kindtest.Sample) {
	w.do(s.Secrets...)
	w.paceline(exitDiffers, "plan", "-f", describe(w, s))
	w.paceline(0, "apply", "-f", describe(w, s))
	expect(hasFields(w.get(s.Path()), s.Fields), "after apply, GET returns %v", w.get(s.Path()))

	if s.Status.Command != "" {
		changeStatus(w, s)
	}
	w.paceline(0, "plan", "-f", describe(w, s))

	plan := w.paceline(exitDiffers, "plan", "-f", describe(w, s, s.Patch))
	expect(strings.HasPrefix(plan, "~ "+s.Kind.Name+" "+s.Name), "the plan is:\n%s", plan)
	w.paceline(0, "apply", "-f", describe(w, s, s.Patch))
	expect(hasFields(w.get(s.Path()), s.Patch), "after apply, GET returns %v", w.get(s.Path()))

	export := w.paceline(0, "export")
	expect(strings.Contains(export, "kind: "+s.Kind.Name+"\n"), "the export lacks it:\n%s", export)
}

func checkPrune(w *kindWorld, s kindtest.Sample) {
	basics := w.file("basics.yaml", w.paceline(0, "export"))
	w.do(s.Create...)

	// Files without a kind for admins leave it alone.
	if s.Writer == fsm.RoleAdmin {
		w.paceline(0, "plan", "-f", basics, "--prune")
	}

	files := []string{"-f", basics}
	if s.Writer == fsm.RoleAdmin {
		other := s
		other.Name += "-2"
		files = append(files, "-f", describe(w, other))
	}
	plan := w.paceline(exitDiffers, append([]string{"plan", "--prune"}, files...)...)
	expect(strings.Contains(plan, "- "+s.Kind.Name+" "+s.Name+" ") || strings.Contains(plan, "- "+s.Kind.Name+" "+s.Name+"\n"), "the plan is:\n%s", plan)

	w.paceline(0, "apply", "-f", basics, "--prune="+s.Kind.Name+"/"+s.Name)
	expectGone(w, s)
}

func checkCommands(w *kindWorld, s kindtest.Sample) {
	names := strings.Split(s.Name, "/")
	run := func(code int, verb string, args ...string) string {
		return w.paceline(code, slices.Concat(strings.Fields(s.Command), []string{verb}, args)...)
	}
	const exitConflict = 5

	fields, patch := w.file("fields.json", string(s.Fields)), w.file("patch.json", string(s.Patch))
	run(0, "create", append(names, "-f", fields)...)
	run(exitConflict, "create", append(names, "-f", fields)...)

	revision := fmt.Sprint(w.get(s.Path())["revision"])
	run(0, "update", append(names, "-f", patch, "--if-revision", revision)...)
	run(exitConflict, "update", append(names, "-f", patch, "--if-revision", revision)...)
	expect(hasFields(w.get(s.Path()), s.Patch), "after update, GET returns %v", w.get(s.Path()))

	last := len(names) - 1
	for _, out := range []string{run(0, "get", names...), run(0, "show", names...), run(0, "list", names[:last]...)} {
		expect(strings.Contains(out, names[last]), "it is not in:\n%s", out)
	}

	run(0, "delete", names...)
	expectGone(w, s)
}

// uiScripts is absolute, because scripts change the working directory.
var uiScripts, _ = filepath.Abs("../../httpapi/ui/static/js")

// checkUI looks for the name of the kind's collection in the scripts. The browser tests look at the pages.
func checkUI(_ *kindWorld, s kindtest.Sample) {
	collection := path.Base(s.Kind.Path)
	if strings.HasPrefix(collection, "{") {
		collection = path.Base(path.Dir(s.Kind.Path))
	}
	word, isUsed := regexp.MustCompile(`[./]`+collection+`\b`), false

	scripts := os.DirFS(uiScripts)
	err := fs.WalkDir(scripts, ".", func(name string, _ fs.DirEntry, err error) error {
		text, _ := fs.ReadFile(scripts, name) // a directory has none
		isUsed = isUsed || word.Match(text)
		return err
	})
	expect(err == nil && isUsed, "the web UI does not read %s (%v)", collection, err)
}

func checkRestore(w *kindWorld, s kindtest.Sample) {
	w.do(s.Create...)
	saved, ref := w.State(), fsm.Ref{Kind: s.Kind.Name, Name: s.Name}

	w.restore(saved, false)
	w.want(http.StatusOK, fsm.RoleAdmin, s.Read)
	expect(reflect.DeepEqual(w.State().Export(ref), saved.Export(ref)), "its own snapshot has changed it to %v", w.State().Export(ref))

	foreign, _ := json.Marshal(s.Foreign)
	var descriptions []map[string]any
	for _, isBackup := range []bool{false, true} {
		drill := newKindWorld(w.t, "01DRILL", fsm.NewestLevel)
		drill.restore(saved, isBackup)
		expect(hasFields(drill.get(s.Read.Path), foreign), "restored (as a backup: %t), it is %v", isBackup, drill.get(s.Read.Path))
		descriptions = append(descriptions, drill.State().Export(ref))
	}
	expect(reflect.DeepEqual(descriptions[0], descriptions[1]), "a snapshot leaves %v, a backup %v", descriptions[0], descriptions[1])
}
