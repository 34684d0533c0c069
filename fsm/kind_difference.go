package fsm

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Difference is a field that differs between two versions of a resource.
type Difference struct {
	// Field is its dotted path.
	Field string `json:"field"`
	// From and To are its values; both are absent for a value that may be a secret.
	From any `json:"from,omitempty"`
	To   any `json:"to,omitempty"`
}

// String tells the difference as "resources.memoryMiB 64 → 128".
func (c Difference) String() string {
	if c.From == nil && c.To == nil {
		return c.Field + " (not shown)"
	}
	return c.Field + " " + brief(c.From) + " → " + brief(c.To)
}

// Warnings returns the effects of the difference that may cut clients off.
func (c Difference) Warnings() []string {
	if c.Field == "service.hosts" && c.From != nil && c.To == nil {
		return []string{"the service no longer has hosts: unless it is internal, it responds to any host"}
	}

	old, hadObject := c.From.(map[string]any)
	if c.Field != "service.https" || !hadObject || c.To != nil {
		return nil
	}

	warnings := []string{"HTTPS is turned off: the group's hosts leave ports 80 and 443"}
	if age, hadHSTS := old["hsts"]; hadHSTS {
		warnings = append(warnings, "HSTS was set: browsers that have visited the hosts will refuse plain HTTP for up to "+brief(age))
	}
	return warnings
}

func brief(v any) string {
	switch v := v.(type) {
	case nil:
		return "-"
	case string:
		return v
	}
	raw, _ := json.Marshal(v) // it came from JSON
	return string(raw)
}

// Compare lists what differs between two descriptions of a resource, except
// what the server notes itself. Values of the environment and of a health
// check's headers are often secrets, and are left out. So are an error page and root certificates, which are long.
func Compare(before, after map[string]any) []Difference {
	from, to := map[string]any{}, map[string]any{}
	flatten(before, "", from)
	flatten(after, "", to)
	for _, name := range []string{"https", "internal"} {
		flattenSwitch(name, before, after, from, to)
	}
	fields := maps.Clone(from)
	maps.Copy(fields, to)
	var list []Difference
	for _, field := range sortedKeys(fields) {
		c := Difference{field, from[field], to[field]}
		switch {
		case reflect.DeepEqual(c.From, c.To), field == "revision", field == "rollout", strings.HasSuffix(field, "At") && !strings.Contains(field, "."):
			continue
		case strings.HasPrefix(field, "environment."), isCheckHeader(field), field == "userData", field == "service.errorPage", field == "rootCas":
			c.From, c.To = nil, nil
		}
		list = append(list, c)
	}
	return list
}

// CompareTemplates lists what differs between two template versions, as [Compare] does.
func CompareTemplates(before, after *Template) []Difference {
	describe := func(t *Template) (d map[string]any) {
		raw, _ := json.Marshal(t) // a template is an object in JSON
		_ = decodeJSON(raw, &d)
		delete(d, "version")
		delete(d, "allowedEnv")
		delete(d, "rejectsRedirects")
		return d
	}
	return Compare(describe(before), describe(after))
}

// flatten notes each value of a document under its dotted path.
func flatten(d map[string]any, at string, into map[string]any) {
	for _, key := range sortedKeys(d) {
		v := d[key]
		if inner, ok := v.(map[string]any); ok && len(inner) > 0 {
			flatten(inner, at+key+".", into)
			continue
		}
		into[at+key] = v
	}
}

// flattenSwitch corrects from and to, the flattened before and after, for an object of a service that turns something
// on by being present. It is one value if it comes or goes, and otherwise only its fields can differ.
func flattenSwitch(name string, before, after, from, to map[string]any) {
	oldService, _ := before["service"].(map[string]any)
	newService, _ := after["service"].(map[string]any)
	old, next, path := oldService[name], newService[name], "service."+name
	if old == nil && next == nil {
		return
	}

	if oldService != nil && newService != nil { // an empty service that gets its first field is not removed
		delete(from, "service")
		delete(to, "service")
	}
	if old != nil && next != nil {
		delete(from, path)
		delete(to, path)
		return
	}

	isWithin := func(field string, _ any) bool { return strings.HasPrefix(field, path+".") }
	maps.DeleteFunc(from, isWithin)
	maps.DeleteFunc(to, isWithin)
	from[path], to[path] = old, next
}

// isCheckHeader reports whether a field is a request header of one of a template's checks. Its value may be a password.
func isCheckHeader(field string) bool {
	check, _, isHeader := strings.Cut(field, ".headers.")
	return isHeader && slices.Contains(CheckFields(), check)
}
