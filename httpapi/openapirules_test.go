package httpapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/httpapi"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

// schema is a JSON Schema of the document.
type schema struct {
	Ref                                string `json:"$ref"`
	Type                               any    // a name, or a name and "null"
	Format, Pattern                    string
	Enum, Examples                     []any
	Default                            any
	Minimum, Maximum                   *float64
	MaxLength, MaxItems, MaxProperties *int
	ReadOnly                           bool
	Required                           []string
	Properties                         map[string]*schema
	Items, AdditionalProperties        *schema
}

var documentedSchemas = sync.OnceValue(func() map[string]*schema {
	var doc struct {
		Components struct{ Schemas map[string]*schema }
	}
	raw, err := rawDocument()
	if err == nil {
		err = json.Unmarshal(raw, &doc)
	}
	if err != nil {
		panic(err)
	}
	return doc.Components.Schemas
})

func (s *schema) resolved() *schema {
	if s.Ref == "" {
		return s
	}
	return documentedSchemas()[path.Base(s.Ref)]
}

func (s *schema) kind() string {
	if names, isList := s.Type.([]any); isList {
		return names[0].(string)
	}
	name, _ := s.Type.(string)
	return name
}

// edge is a value that a schema allows, and the nearest one that it forbids.
type edge struct{ inside, outside any }

// edges returns one for each rule of a schema.
func (s *schema) edges() (list []edge) {
	if s.Minimum != nil {
		list = append(list, edge{int64(*s.Minimum), int64(*s.Minimum) - 1})
	}
	if s.Maximum != nil {
		list = append(list, edge{int64(*s.Maximum), int64(*s.Maximum) + 1})
	}
	for _, length := range []*int{s.MaxLength, s.MaxItems, s.MaxProperties} {
		if length != nil {
			list = append(list, edge{s.ofLength(*length), s.ofLength(*length + 1)})
		}
	}
	for _, word := range s.Enum {
		list = append(list, edge{word, "unheard-of"})
	}
	if s.Pattern != "" {
		list = append(list, edge{strings.Repeat("a", 48), "Not_A_Name"})
	}
	return list
}

// ofLength returns a text, a list or a map.
func (s *schema) ofLength(length int) any {
	if s.kind() == "string" {
		return strings.Repeat("a", length)
	}

	list, entries := []any{}, map[string]any{}
	for k := range length {
		name := fmt.Sprint("a", k)
		if s.Items != nil {
			list = append(list, s.Items.filler(name))
		} else {
			entries[name] = s.AdditionalProperties.filler(name)
		}
	}
	if s.Items != nil {
		return list
	}
	return entries
}

// filler returns a value with only the required fields, and with one word for all its texts.
func (s *schema) filler(word string) any {
	s = s.resolved()
	if len(s.Enum) > 0 {
		return s.Enum[0]
	}

	switch s.kind() {
	case "object":
		fields := map[string]any{}
		for _, name := range s.Required {
			fields[name] = s.Properties[name].filler(word)
		}
		return fields
	case "array":
		return []any{s.Items.filler(word)}
	case "string":
		return word
	}
	return 1
}

var digits = regexp.MustCompile(`-?\d+`)

// complaints returns what a response finds wrong, without the numbers in it.
func complaints(w *httptest.ResponseRecorder) (list []string) {
	var p client.Problem
	if w.Code < 400 || json.Unmarshal(w.Body.Bytes(), &p) != nil {
		return nil
	}
	for _, e := range p.Errors {
		list = append(list, digits.ReplaceAllString(e.Field+" "+e.Message, ""))
	}
	if list == nil {
		list = append(list, digits.ReplaceAllString(p.Detail, ""))
	}
	return list
}

// hasNewComplaint reports whether a response finds something wrong that another does not.
// A value at its bound may break other rules, such as minSize above maxSize, but so does its neighbour.
func hasNewComplaint(w, other *httptest.ResponseRecorder) bool {
	known := complaints(other)
	return slices.ContainsFunc(complaints(w), func(c string) bool { return !slices.Contains(known, c) })
}

// ruleErrors compares the rules of a schema with the responses to send, which leaves the value out for nil.
func ruleErrors(name string, s *schema, send func(value any) *httptest.ResponseRecorder) (errs []string) {
	for _, e := range s.edges() {
		if e.inside == "collect" { // only a job with a group may, and that of the example has none
			continue
		}
		outside, inside := send(e.outside), send(e.inside)
		_, isNumber := e.inside.(int64)
		isOutOfRange := isNumber && slices.ContainsFunc(complaints(inside), func(c string) bool { return strings.HasPrefix(c, name+" must be") })
		if outside.Code/100 != 4 || !hasNewComplaint(outside, inside) || isOutOfRange {
			errs = append(errs, fmt.Sprintf("the bound is not between %.40s and %.40s:\n%.300s\n%.300s", fmt.Sprint(e.inside), fmt.Sprint(e.outside), inside.Body, outside.Body))
		}
	}

	if s.Default != nil {
		if without, with := send(nil), send(s.Default); hasNewComplaint(with, without) {
			errs = append(errs, fmt.Sprintf("the default %v is refused: %s", s.Default, with.Body))
		}
	}
	return errs
}

// element stands in the path of a field for the first element of a list.
const element = "[]"

// eachField visits the fields that a request may have, in each schema once.
func eachField(s *schema, at []string, seen map[string]bool, visit func(at []string, s *schema)) {
	if s.Items != nil {
		eachField(s.Items, append(slices.Clone(at), element), seen, visit)
	}
	if s.Ref == "" || seen[s.Ref] {
		return
	}
	seen[s.Ref] = true

	fields := s.resolved().Properties
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if name == "catchUpCheck" { // its schema is tried at healthCheck, for which the example has a type
			continue
		}
		if field := fields[name]; !field.ReadOnly {
			below := append(slices.Clone(at), name)
			visit(below, field)
			eachField(field, below, seen, visit)
		}
	}
}

// withField returns a JSON value with one field set, and with the objects and lists around that.
func withField(in any, at []string, value any) any {
	if len(at) == 0 {
		return value
	}
	if at[0] == element {
		var first any
		if list, _ := in.([]any); len(list) > 0 {
			first = list[0]
		}
		return []any{withField(first, at[1:], value)}
	}

	object := map[string]any{}
	old, _ := in.(map[string]any)
	maps.Copy(object, old)
	object[at[0]] = withField(old[at[0]], at[1:], value)
	return object
}

// bodyWith returns the body of the example with another value in one field.
func (f *fixture) bodyWith(at []string, value any) string {
	var example any
	must(f.t, json.Unmarshal([]byte(f.body), &example))
	body, err := json.Marshal(withField(example, at, value))
	must(f.t, err)
	return string(body)
}

func (f *fixture) tryField(at []string, value any) *httptest.ResponseRecorder {
	return f.do(f.method, f.path, f.bodyWith(at, value), f.headers...)
}

// pathWith returns the path of the example with another value for a parameter of its query: none for nil, several for a list.
func (f *fixture) pathWith(name string, value any) string {
	u, err := url.Parse(f.path)
	must(f.t, err)
	query := u.Query()
	query.Del(name)

	values, isList := value.([]any)
	if !isList && value != nil {
		values = []any{value}
	}
	for _, v := range values {
		query.Add(name, fmt.Sprint(v))
	}
	return u.Path + "?" + query.Encode()
}

func (f *fixture) tryQuery(name string, value any) *httptest.ResponseRecorder {
	return f.do(f.method, f.pathWith(name, value), f.body, f.headers...)
}

// Each bound, pattern and list of words in the document is where the API begins to refuse, and each default is accepted.
func TestDeclaredRulesAreEnforced(t *testing.T) {
	tier.Require(t, tier.CI)
	tier.SkipWithRaceDetector(t)
	seen := map[string]bool{}
	for name := range documentedSchemas() {
		seen["#/components/schemas/"+name] = strings.HasSuffix(name, "Patch") // a patch copies the rules of its resource
	}

	for _, r := range httpapi.Routes() {
		t.Run(r.ID, func(t *testing.T) {
			op := operationOf(t, r.ID)
			fixture := sync.OnceValue(func() *fixture { return newFixture(t, r.ID) })
			check := func(name string, s *schema, send func(any) *httptest.ResponseRecorder) {
				for _, text := range ruleErrors(name, s, send) {
					t.Errorf("%s: %s", name, text)
				}
			}

			for _, p := range op.Parameters {
				switch {
				case p.In == "query":
					send := func(value any) *httptest.ResponseRecorder { return fixture().tryQuery(p.Name, value) }
					check(p.Name, p.Schema, send)
					if p.Required && send(nil).Code != http.StatusUnprocessableEntity {
						t.Errorf("%s is not required", p.Name)
					}
				case p.Name == "If-Match" && p.Required:
					if fixture().try("If-Match: ").Code != http.StatusUnprocessableEntity {
						t.Errorf("%s is not required", p.Name)
					}
				case p.In == "path" && op.Method == http.MethodPut && strings.HasSuffix(op.Path, "{"+p.Name+"}"):
					check(p.Name, p.Schema, func(value any) *httptest.ResponseRecorder {
						f := fixture()
						return f.do(f.method, fmt.Sprint(path.Dir(f.path), "/", value), f.body, f.headers...)
					})
				}
			}

			if body, isJSON := op.RequestBody.Content["application/json"]; isJSON {
				eachField(body.Schema, nil, seen, func(at []string, s *schema) {
					check(strings.Join(at, "."), s, func(value any) *httptest.ResponseRecorder { return fixture().tryField(at, value) })
				})
			}
		})
	}
}

func TestAFalseRuleIsFound(t *testing.T) {
	f := newFixture(t, "put-group")
	send := func(value any) *httptest.ResponseRecorder { return f.tryField([]string{"priority"}, value) }

	for name, planted := range map[string]*schema{
		"too low":         {Maximum: new(999.0)},
		"too high":        {Maximum: new(1001.0)},
		"no such minimum": {Minimum: new(1.0)},
		"invalid default": {Default: -1},
	} {
		if ruleErrors("priority", planted, send) == nil {
			t.Errorf("%s: accepted", name)
		}
	}

	f = newFixture(t, "list-groups")
	send = func(value any) *httptest.ResponseRecorder { return f.tryQuery("limit", value) }
	if ruleErrors("limit", &schema{Minimum: new(0.0)}, send) == nil {
		t.Error("accepted a bound whose sides are both refused, in different words")
	}
}

// A generated client may send every default, which in a patch would overwrite the stored value.
func TestPatchesHaveNoDefaultsAndRequireNothing(t *testing.T) {
	for name, s := range documentedSchemas() {
		if !strings.HasSuffix(name, "Patch") {
			continue
		}
		if len(s.Required) > 0 {
			t.Errorf("%s requires %v", name, s.Required)
		}
		for field, p := range s.Properties {
			if _, takesNull := p.resolved().Type.([]any); p.Default != nil || !takesNull {
				t.Errorf("%s.%s has the default %v and the type %v", name, field, p.Default, p.resolved().Type)
			}
		}
	}

	if documentedSchemas()["RetryPatch"] == nil || documentedSchemas()["Retry"].Properties["attempts"].Default != 3.0 {
		t.Error("a group's retry has no patch, or no default")
	}
}
