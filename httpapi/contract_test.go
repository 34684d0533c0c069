package httpapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// TestContract holds every operation to the conventions of docs/reference/api.md.
func TestContract(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	for _, op := range httpapi.Contracts() {
		t.Run(op.ID, func(t *testing.T) {
			for _, finding := range checkContract(t, op.ID, httpapi.PlantedFault{}) {
				t.Error(finding)
			}
		})
	}
}

func TestContractFindsPlantedFaults(t *testing.T) {
	tier.Require(t, tier.CI)
	for _, fault := range httpapi.PlantedFaults {
		t.Run(fault.Name, func(t *testing.T) {
			findings := checkContract(t, fault.Operation, fault)
			if !strings.Contains(strings.Join(findings, "\n"), fault.Finding) {
				t.Errorf("no finding with %q among %q", fault.Finding, findings)
			}
		})
	}
}

// contractCheck tries one operation, and collects what it finds.
type contractCheck struct {
	*fixture
	op       httpapi.Contract
	findings []string
}

func checkContract(t *testing.T, id string, fault httpapi.PlantedFault) []string {
	c := &contractCheck{}
	reset := func() {
		c.fixture = newFixture(t, id, withSeveralKeys)
		c.op = c.server.Contract(id, fault)
	}

	reset()
	if c.op.HasBody && !c.op.HasExample {
		c.report("has a body, but no example")
	}

	switch {
	case c.op.Socket:
		c.expect("a request without an upgrade", c.try(), http.StatusUnprocessableEntity)
	case c.op.Method == http.MethodGet:
		c.checkRevalidation(c.checkSuccess("the example"))
		c.checkList()
	case !c.op.AcceptsPreconditions:
		c.checkRefused("If-Match", http.StatusUnprocessableEntity, `If-Match: "1"`)
		c.checkRefused("If-None-Match", http.StatusUnprocessableEntity, "If-None-Match: *")
		c.checkSuccess("the example")
	default:
		c.checkFalsePreconditions()
		reset()
		c.checkCurrentETag()
		c.checkPutsBack()
	}
	return c.findings
}

func (c *contractCheck) report(format string, args ...any) {
	c.findings = append(c.findings, fmt.Sprintf(format, args...))
}

func (c *contractCheck) expect(what string, w *httptest.ResponseRecorder, status int) {
	if w.Code != status {
		c.report("%s: status %d, want %d: %.300s", what, w.Code, status, w.Body)
	}
}

// checkSuccess sends the example, which must work, and have an ETag exactly if one is declared.
func (c *contractCheck) checkSuccess(what string, headers ...string) *httptest.ResponseRecorder {
	w := c.try(headers...)
	tag := w.Header().Get("ETag")
	switch {
	case w.Code/100 != 2:
		c.report("%s: status %d: %.300s", what, w.Code, w.Body)
	case c.op.HasETag != (tag != ""):
		c.report("%s: the ETag is %q, and is declared: %t", what, tag, c.op.HasETag)
	}
	return w
}

func (c *contractCheck) checkRevalidation(first *httptest.ResponseRecorder) {
	tag := first.Header().Get("ETag")
	if tag == "" {
		return
	}

	status := http.StatusOK
	if c.op.Revalidates {
		status = http.StatusNotModified
	}
	c.expect("If-None-Match with the ETag", c.try("If-None-Match: "+tag), status)
	c.expect("If-None-Match with a list", c.try(`If-None-Match: "999999", W/`+tag), status)
	c.expect("If-None-Match with another ETag", c.try(`If-None-Match: "999999"`), http.StatusOK)
}

// effects describes all that requests have done to the cluster.
func (c *contractCheck) effects() string {
	calls := slices.DeleteFunc(c.cluster.Calls(), func(call string) bool { return call == "strong" })
	return fmt.Sprint(c.cluster.State().Revision(), calls, c.sink.Samples())
}

// checkRefused sends the example with a precondition that must stop it.
func (c *contractCheck) checkRefused(what string, status int, header string) {
	before := c.effects()
	c.expect(what, c.try(header), status)
	if c.effects() != before {
		c.report("%s: the request had an effect", what)
	}
}

// checkFalsePreconditions needs to know nothing of the resource: it exists, or it does not.
func (c *contractCheck) checkFalsePreconditions() {
	c.checkRefused("If-Match of another revision", http.StatusPreconditionFailed, `If-Match: "999999"`)
	c.checkRefused("If-Match of another server", http.StatusPreconditionFailed, `If-Match: "abc"`)
	c.checkRefused("a malformed If-Match", http.StatusUnprocessableEntity, "If-Match: 7")
	if slices.Contains(c.headers, anyRevision) { // it requires If-Match
		return
	}

	before := c.effects()
	w := c.try("If-None-Match: *")
	isCreation := c.op.Method == http.MethodPut && w.Code/100 == 2
	switch {
	case isCreation:
		c.checkRefused("If-None-Match after the creation", http.StatusPreconditionFailed, "If-None-Match: *")
	case c.effects() != before:
		c.report("If-None-Match: the request had an effect")
	default:
		c.expect("If-None-Match", w, http.StatusPreconditionFailed)
	}

	c.cluster.Refuse = func(cmd fsm.Command) error {
		if e, _ := fsm.Seal(cmd, "", ""); c.op.NeedsGuardedCommand && e.Precondition.Revision != fsm.AnyRevision {
			c.report("the command %s lacks the precondition", cmd.Name())
		}
		return nil
	}
	c.checkSuccess("If-Match: *", anyRevision)
}

// reader returns the path of the GET with an ETag that has a route's path, or "".
func (c *contractCheck) reader(routePath string) string {
	for _, op := range httpapi.Contracts() {
		if op.Method == http.MethodGet && op.Path == routePath && op.HasETag {
			return c.fill(routePath)
		}
	}
	return ""
}

// checkCurrentETag sends the example with the ETag of its resource, if that can be read. For an action it is the one before the verb.
func (c *contractCheck) checkCurrentETag() {
	resource := c.reader(c.op.Path)
	if resource == "" && c.op.Method == http.MethodPost && c.op.ID != "revert-volumes" {
		resource = c.reader(path.Dir(c.op.Path))
	}

	var headers []string
	if resource != "" {
		if tag := c.do(http.MethodGet, resource, "").Header().Get("ETag"); tag != "" {
			headers = append(headers, "If-Match: "+tag)
		}
	}
	c.checkSuccess(fmt.Sprint("the example with ", headers), headers...)
}

var timesAndRevisions = regexp.MustCompile(`"\d{4}-\d\d-\d\dT[^"]+"|("revision":)\d+`)

// steady returns a response without the values that may differ between two reads of the same thing.
func steady(w *httptest.ResponseRecorder) string {
	return timesAndRevisions.ReplaceAllString(w.Body.String(), "${1}0")
}

func (c *contractCheck) checkPutsBack() {
	resource := c.reader(c.op.Path)
	if c.op.Method != http.MethodPut || !c.op.HasJSONBody || resource == "" {
		return
	}

	read := c.do(http.MethodGet, resource, "")
	put := c.do(http.MethodPut, resource, read.Body.String(), "If-Match: "+read.Header().Get("ETag"))
	c.expect("a PUT of what was read", put, http.StatusOK)
	if again := c.do(http.MethodGet, resource, ""); steady(again) != steady(read) {
		c.report("a PUT of what was read has changed\n%s to\n%s", read.Body, again.Body)
	}
}

// wholeLists have no pages, each for a reason.
var wholeLists = map[string]string{
	"count-durable-keys":     "it has one item for each durable group, and asks every node once for all",
	"diff-template-versions": "a template has few fields",
	"export":                 "a part could be taken for the whole, and prune the rest",
	"export-durable-keys":    "it streams all of them",
	"export-keys":            "it streams all of them",
	"list-durable-backlogs":  "it is a ranking, whose order changes between requests",
	"list-instance-checks":   "a node keeps only the last few",
	"list-set-aside":         "it is gathered from all nodes, and an admin deletes the copies",
	"preview-drain":          "it is one plan",
}

func (c *contractCheck) checkList() {
	if c.op.Answer == nil || c.op.Answer.Kind() != reflect.Struct {
		return
	}
	items, isList := c.op.Answer.FieldByName("Items")
	if !isList {
		return
	}
	if !c.op.Paged {
		if wholeLists[c.op.ID] == "" {
			c.report("the list is neither paged nor known to be whole")
		}
		return
	}

	c.addSecondRows()
	whole := c.page("limit=1000")
	if len(whole.Items) < 2 || whole.Next != "" {
		c.report("has %d items and next %q; addSecondRows must give it several", len(whole.Items), whole.Next)
		return
	}
	if walked := c.walk("limit=1", len(whole.Items)); !reflect.DeepEqual(walked, whole.Items) {
		c.report("pages of one item have %d items, and differ from the whole list of %d", len(walked), len(whole.Items))
	}

	if _, hasLabels := items.Type.Elem().FieldByName("Labels"); hasLabels || c.op.Labelled {
		c.checkLabelFilter(whole.Items)
	}
}

func (c *contractCheck) page(query string) (list client.List[json.RawMessage]) {
	plain, own, _ := strings.Cut(c.path, "?")
	if strings.HasPrefix(own, "key=") || strings.HasPrefix(own, "index=") { // it says whose list it is
		query = own + "&" + query
	}

	w := c.do(http.MethodGet, plain+"?"+query, "")
	c.expect(query, w, http.StatusOK)
	must(c.t, json.Unmarshal([]byte(steady(w)), &list))
	return list
}

// walk follows next, for at most one page more than expected.
func (c *contractCheck) walk(query string, pages int) (items []json.RawMessage) {
	cursor := ""
	for range pages + 1 {
		page := c.page(query + cursor)
		items = append(items, page.Items...)
		if page.Next == "" {
			break
		}
		cursor = "&cursor=" + page.Next
	}
	return items
}

func (c *contractCheck) checkLabelFilter(all []json.RawMessage) {
	if !c.op.Labelled {
		c.report("its items have labels, but it has no label filter")
		return
	}

	labelled := slices.DeleteFunc(slices.Clone(all), func(item json.RawMessage) bool { return !strings.Contains(string(item), secondLabels) })
	if len(labelled) == 0 || len(labelled) == len(all) {
		c.report("%d of %d items have a label; addSecondRows must give it to some", len(labelled), len(all))
	}
	for query, want := range map[string][]json.RawMessage{
		"label=team": labelled, "label=team=shop": labelled, "label=team=": nil, "label=team&label=tier": nil,
	} {
		if got := c.walk("limit=1&"+query, len(all)); !reflect.DeepEqual(got, want) {
			c.report("%s selects %d items, want %d", query, len(got), len(want))
		}
	}
}
