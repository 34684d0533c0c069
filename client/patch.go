package client

import "github.com/pacelinehq/paceline/fsm"

// MergePatch applies a JSON merge patch (RFC 7396): null removes, objects merge,
// everything else replaces.
func MergePatch(doc, patch map[string]any) map[string]any {
	if doc == nil {
		doc = map[string]any{}
	}
	for key, v := range patch {
		switch v := v.(type) {
		case nil:
			delete(doc, key)
		case map[string]any:
			inner, _ := doc[key].(map[string]any)
			doc[key] = MergePatch(inner, v)
		default:
			doc[key] = v
		}
	}
	return doc
}

// DropCheckFields prepares a template for a patch: a check that gets another type loses
// the fields that only its old type has.
func DropCheckFields(row, patch map[string]any) {
	for _, name := range fsm.CheckFields() {
		old, _ := row[name].(map[string]any)
		check, _ := patch[name].(map[string]any)
		if kind, named := check["type"]; named && kind != old["type"] {
			for _, field := range []string{"path", "service", "command", "ttl", "host", "headers", "statuses", "https"} {
				delete(old, field)
			}
		}
	}
}
