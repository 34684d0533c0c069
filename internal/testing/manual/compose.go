package manual

import (
	"strings"

	"github.com/pacelinehq/paceline/cmd/compose"
)

// composeKeys renders the table by which Compose files are translated.
func composeKeys() string {
	var page strings.Builder
	for _, section := range compose.Sections() {
		t := newTable("key", "effect", "what it becomes, what happens instead, or the remedy")
		for _, rule := range section.Rules {
			var keys []string
			for key := range strings.FieldsSeq(strings.ReplaceAll(rule.Keys, ".[]", "[]")) {
				keys = append(keys, code(key))
			}
			t.row(strings.Join(keys, ", "), string(rule.Effect), prose(rule.Text))
		}

		page.WriteString("## " + section.Title + "\n\n")
		if section.Prefix != "" {
			page.WriteString("Below " + code(strings.TrimSuffix(section.Prefix, ".")) + ":\n\n")
		}
		page.WriteString(t.String() + "\n")
	}
	return page.String()
}
