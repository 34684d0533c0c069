package httpapi_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/httpapi/httpapitest"
)

// Values for each type: those that users mean, and those that they send by mistake.
var (
	ordinaryTexts = []any{
		"web", "db", "orders", "n1", "n3", "a", "cpu", "requests", "alice", "example-password", "chat-url", httpapitest.InstanceID(1),
		"process", "@sample", "/healthz", "shop.example.com", "0 3 * * *", "Europe/Berlin", "30s", "hash", "range", "requests=100", "keyspace/orders",
	}
	oddTexts = []any{
		"", " ", "*", "-1", "0", "a/b", "..", "%", "%zz", "a,b,,", "=", "a=b=c", "Ünï 😀", "\x00", "a\r\nb", "\xff", "<b>'\"", "{{x}}", "1e999", "NaN",
		"0 0 31 2 *", "@every 0s", "2562047h", "https://host.test:99999/", strings.Repeat("a", 64), strings.Repeat("x", 3000),
	}
	ordinaryDurations = []any{"1s", "30s", "5m", "1h"}
	oddDurations      = []any{"0s", "1ns", "-1s", "2562047h47m16s", "9999999h"}
	ordinaryTimes     = []any{"2000-01-01T00:00:00Z", "2000-01-01T01:00:30+01:00"}
	oddTimes          = []any{"0001-01-01T00:00:00Z", "0000-01-01T00:00:00+23:59", "9999-12-31T23:59:59-23:59", "1969-12-31T23:59:59Z", "today"}
	ordinaryIntegers  = []any{0, 1, 2, 3, 5, 16, 50, 100}
	oddIntegers       = []any{-1, 0, math.MaxInt32, int64(1798514246770889), int64(math.MaxInt64), int64(math.MinInt64), uint64(math.MaxUint64)}
	ordinaryNumbers   = []any{0, 0.5, 1, 70, 100}
	oddNumbers        = []any{-1, 5e-324, 1e-9, 1e18, 1e308, -1e308, json.Number("1e999")}
	booleans          = []any{true, false}
	otherTypes        = []any{nil, true, 1, 1.5, "text", []any{}, []any{nil}, map[string]any{}, map[string]any{"unknown": nil}}
	brokenBodies      = []any{"", "{", "null", "[]", `"text"`, "{}{}", "\xff\xfe", "t_seconds,cpu\n0,1e308\n60,-1e308", "t,cpu\n9999999999999,1\n1,NaN"}
	ordinaryHeaders   = []any{"*", `"1"`, "12", "once"}
)

// maxDrawnDepth bounds the nesting of drawn objects.
const maxDrawnDepth = 4

// drawer draws input from schemas.
type drawer struct {
	*rand.Rand
	// oddness is the probability of an odd value in place of an ordinary one.
	oddness float64
}

func (d drawer) chance(p float64) bool { return d.Float64() < p }

func (d drawer) pick(values []any) any { return values[d.IntN(len(values))] }

func (d drawer) either(ordinary, odd []any) any {
	if d.chance(d.oddness) {
		return d.pick(odd)
	}
	return d.pick(ordinary)
}

// value draws a value of a schema, or, if it is odd, one that breaks it.
func (d drawer) value(s *schema, depth int) any {
	s = s.resolved()
	if d.chance(d.oddness / 10) {
		return d.pick(otherTypes)
	}
	if edges := s.edges(); len(edges) > 0 && (s.Enum != nil || d.chance(0.2)) {
		e := edges[d.IntN(len(edges))]
		return d.either([]any{e.inside}, []any{e.outside})
	}

	switch s.kind() {
	case "object":
		return d.object(s, depth)
	case "array":
		list := []any{}
		for range d.IntN(3) {
			list = append(list, d.value(s.Items, depth+1))
		}
		return list
	case "boolean":
		return d.pick(booleans)
	}
	if ordinary, odd := s.quantities(); odd != nil {
		return d.either(ordinary, odd)
	}
	return d.either(ordinaryTexts, oddTexts)
}

// quantities returns the values of a number, a time or a duration; nil for other schemas.
func (s *schema) quantities() (ordinary, odd []any) {
	switch {
	case s.kind() == "integer":
		return ordinaryIntegers, oddIntegers
	case s.kind() == "number":
		return ordinaryNumbers, oddNumbers
	case s.Format == "date-time":
		return ordinaryTimes, oddTimes
	case slices.Contains(s.Examples, "30s"):
		return ordinaryDurations, oddDurations
	}
	return nil, nil
}

// extremes returns the fixture's example with each odd value in each quantity, one at a time. Arithmetic fails
// at few values of one field, which random draws would seldom hit.
func extremes(f *fixture, op documented) (list []drawnRequest) {
	for _, p := range op.Parameters {
		if p.In != "query" || p.Name == "index" || p.Name == "limit" { // the same code reads these for all operations
			continue
		}
		_, odd := p.Schema.quantities()
		for _, value := range odd {
			list = append(list, drawnRequest{f.method, f.pathWith(p.Name, value), f.body, f.headers})
		}
	}

	if strings.HasSuffix(f.media, "json") {
		eachField(op.RequestBody.Content[f.media].Schema, nil, map[string]bool{}, func(at []string, s *schema) {
			_, odd := s.quantities()
			for _, value := range odd {
				list = append(list, drawnRequest{f.method, f.path, f.bodyWith(at, value), f.headers})
			}
		})
	}
	return list
}

func (d drawer) object(s *schema, depth int) map[string]any {
	object := map[string]any{}
	if depth > maxDrawnDepth {
		return object
	}
	if s.AdditionalProperties != nil {
		object[fmt.Sprint(d.either(ordinaryTexts, oddTexts))] = d.value(s.AdditionalProperties, depth+1)
	}
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		field := s.Properties[name]
		isNeeded := slices.Contains(s.Required, name) && !field.ReadOnly
		if isNeeded || d.chance(0.15) {
			object[name] = d.value(field, depth+1)
		}
	}
	return object
}

// changed returns a value with one field drawn anew, at any depth. Most bodies that are drawn as a whole
// fail validation, and never reach the code behind it.
func (d drawer) changed(old any, s *schema) any {
	s = s.resolved()
	if list, _ := old.([]any); len(list) > 0 && s.Items != nil && d.chance(0.8) {
		return append([]any{d.changed(list[0], s.Items)}, list[1:]...)
	}
	if len(s.Properties) == 0 {
		return d.value(s, 1)
	}

	names := slices.Sorted(maps.Keys(s.Properties))
	name := names[d.IntN(len(names))]
	object, _ := old.(map[string]any)
	return withField(old, []string{name}, d.changed(object[name], s.Properties[name]))
}

// drawnRequest is a request as [api.do] takes it.
type drawnRequest struct {
	method, path, body string
	headers            []string
}

func (r drawnRequest) String() string {
	return fmt.Sprintf("%s %.300s %.100q %.1000s", r.method, r.path, r.headers, r.body)
}

// request draws a request that differs from the fixture's example in its body, in its parameters, or in both.
func (d drawer) request(f *fixture, op documented) drawnRequest {
	r := drawnRequest{method: f.method, path: op.Path, body: f.body, headers: slices.Clone(f.headers)}
	share := 1.5 / float64(1+len(op.Parameters))
	if body, hasBody := op.RequestBody.Content[f.media]; hasBody && d.chance(0.8) {
		r.body = d.body(f, body.Schema)
		share /= 10
	}

	query := url.Values{}
	for _, p := range op.Parameters {
		if p.In == "query" && p.Example != nil {
			query.Set(p.Name, fmt.Sprint(p.Example))
		}
		if !d.chance(share) {
			continue
		}

		switch p.In {
		case "path":
			value := fmt.Sprint(d.either(slices.Concat(ordinaryTexts, ordinaryIntegers), slices.Concat(oddTexts[1:], oddIntegers)))
			r.path = strings.Replace(r.path, "{"+p.Name+"}", url.PathEscape(value), 1)
		case "query":
			query[p.Name] = d.queryValues(p.Schema)
		case "header":
			r.headers = append(r.headers, fmt.Sprint(p.Name, ": ", d.either(ordinaryHeaders, oddTexts)))
		}
	}
	r.path = f.fill(r.path) + "?" + query.Encode()
	return r
}

func (d drawer) queryValues(s *schema) (texts []string) {
	value := d.value(s, 1)
	values, isList := value.([]any)
	if !isList {
		values = []any{value}
	}
	for _, v := range values {
		texts = append(texts, fmt.Sprint(v))
	}
	return texts
}

func (d drawer) body(f *fixture, s *schema) string {
	if !strings.HasSuffix(f.media, "json") || d.chance(d.oddness/10) {
		return fmt.Sprint(d.either([]any{f.body}, slices.Concat(brokenBodies, oddTexts)))
	}

	var value any
	must(f.t, json.Unmarshal([]byte(f.body), &value))
	if d.chance(0.1) {
		value = d.value(s, 0)
	}
	for range 1 + d.IntN(2) {
		value = d.changed(value, s)
	}

	raw, err := json.Marshal(value)
	must(f.t, err)
	return string(raw)
}
