package compose

import (
	"maps"
	"slices"
	"strings"
)

// usedKey is a key of a project that is not honoured.
type usedKey struct {
	path []string
	// pattern is the path as the table has it.
	pattern string
	rule    Rule
}

// impliedKeys are those that the library adds. They count only where a file has them.
var impliedKeys = []string{
	"services.*.depends_on.*.restart", "services.*.ports.[].mode", "services.*.volumes.[].bind.create_host_path",
	"services.*.secrets.[].mode", "services.*.configs.[].mode", "volumes.*.name", "networks.*.name", "configs.*.name",
}

// RuleTable has the rule of each pattern.
type RuleTable map[string]Rule

// NewRuleTable returns the rules of all [Sections], by pattern.
func NewRuleTable() RuleTable {
	table := RuleTable{"services.*.build": {Effect: Honoured}}
	for _, section := range Sections() {
		for _, rule := range section.Rules {
			for key := range strings.FieldsSeq(rule.Keys) {
				table[section.Prefix+key] = rule
			}
		}
	}
	return table
}

// keysOf returns the keys of a merged model that are not honoured.
func keysOf(model map[string]any) (keys []usedKey) {
	table := NewRuleTable()
	parents := map[string]bool{"": true}
	for pattern := range table {
		parents[pattern[:strings.LastIndex(pattern, ".")+1]] = true
	}

	var walk func(value any, path []string, prefix string)
	walk = func(value any, path []string, prefix string) {
		items, _ := value.([]any)
		for _, item := range items {
			walk(item, append(slices.Clip(path), anyItem), prefix+anyItem+".")
		}

		entries, _ := value.(map[string]any)
		if !parents[prefix] { // its keys are the user's, such as the names of variables
			return
		}
		for _, key := range slices.Sorted(maps.Keys(entries)) {
			inner := append(slices.Clip(path), key)
			switch pattern, rule := table.lookup(prefix, key); {
			case rule.Effect == Honoured:
				walk(entries[key], inner, pattern+".")
			case rule.Effect != "" && !isOff(entries[key]):
				keys = append(keys, usedKey{path: inner, pattern: pattern, rule: rule})
			}
		}
	}

	walk(model, nil, "")
	return keys
}

// lookup returns the rule of a key below a pattern. An extension has none.
func (table RuleTable) lookup(prefix, key string) (pattern string, rule Rule) {
	for _, pattern := range []string{prefix + "*", prefix + key} {
		if rule, exists := table[pattern]; exists {
			return pattern, rule
		}
	}

	switch {
	case key == extensionKey && prefix != "" && prefix != "services.*.":
		return prefix + key, Rule{Effect: Refused, Text: "it belongs to a service, or to the top of the file"}
	case strings.HasPrefix(key, "x-"):
		return prefix + key, Rule{}
	}
	return prefix + key, Rule{Effect: Refused, Text: "remove it"}
}

// isOff reports whether a value asks for nothing, as `privileged: false` does.
func isOff(value any) bool {
	switch v := value.(type) {
	case bool:
		return !v
	case string:
		return v == ""
	case []any:
		return len(v) == 0
	case map[string]any:
		return len(v) == 0
	}
	return value == nil
}

// judgeKeys names the keys without effect, and refuses those that stay out.
func (t *translation) judgeKeys() {
	if at, hasVersion := t.documents.find([]string{"version"}); hasVersion { // the library removes it
		t.explain(at, "version has no effect: "+NewRuleTable()["version"].Text)
	}

	used := t.model.WithoutUnnecessaryResources()
	for _, key := range t.keys {
		_, isDisabled := t.model.DisabledServices[key.path[min(1, len(key.path)-1)]]
		_, isMounted := used.Volumes[key.path[min(1, len(key.path)-1)]]
		if (key.path[0] == "services" && isDisabled) || (key.path[0] == "volumes" && !isMounted) {
			continue
		}

		at, isWritten := t.documents.find(key.path)
		name := strings.NewReplacer(".*", "", "."+anyItem, "").Replace(strings.TrimPrefix(key.pattern, "services.*."))
		switch {
		case key.rule.Effect == Refused:
			t.refuse(at, key.rule.Text, "%s is not supported", name)
		case isWritten || !slices.Contains(impliedKeys, key.pattern):
			t.note(at, "%s has no effect: %s", name, key.rule.Text)
		}
	}
}
