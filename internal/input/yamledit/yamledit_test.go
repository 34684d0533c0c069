package yamledit_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/internal/input/yamledit"
)

func TestAChangeKeepsAllOtherBytes(t *testing.T) {
	const group = "kind: group\nname: web\n"
	change := yamledit.Change{Kind: "group", Name: "web", Path: []string{"service", "hosts"}, Value: "[a.test]"}
	forms := map[string]func(string) string{
		"as it is":      func(s string) string { return s },
		"with a BOM":    func(s string) string { return "\uFEFF" + s },
		"with CRLF":     func(s string) string { return strings.ReplaceAll("# é\n"+s, "\n", "\r\n") },
		"after a start": func(s string) string { return "# top\n---\n" + s },
	}

	for name, c := range map[string]struct{ text, want string }{
		"new key": {
			group + "service:\n    # why\n    compress: true # fast\n\n# end\nminSize: 1\n",
			group + "service:\n    # why\n    compress: true # fast\n    hosts: [a.test]\n\n# end\nminSize: 1\n",
		},
		"new map":        {group + "---\nkind: cron\n", group + "service:\n  hosts: [a.test]\n---\nkind: cron\n"},
		"no line end":    {group + "minSize: 1", group + "minSize: 1\nservice:\n  hosts: [a.test]\n"},
		"after a text":   {group + "note: |\n  a: b\n\n  c\n", group + "note: |\n  a: b\n\n  c\nservice:\n  hosts: [a.test]\n"},
		"blank map":      {group + "service: # none\n", group + "service: {hosts: [a.test]} # none\n"},
		"empty map":      {group + "service: {}\n", group + "service: {hosts: [a.test]}\n"},
		"one line":       {"{é: ü, kind: group, name: web, service: {x: 1}}\n", "{é: ü, kind: group, name: web, service: {hosts: [a.test], x: 1}}\n"},
		"old list":       {group + "service: {hosts: [b, 'c]'], x: 1} # why\n", group + "service: {hosts: [a.test], x: 1} # why\n"},
		"old block list": {group + "service:\n  hosts:\n  - b\n  - c # why\n  x: 1\n", group + "service:\n  hosts: [a.test] # why\n  x: 1\n"},
		"in a list":      {"- kind: group\n  name: web\n- kind: cron\n", "- kind: group\n  name: web\n  service:\n    hosts: [a.test]\n- kind: cron\n"},
		"new document":   {"kind: template\nname: web\n", "kind: template\nname: web\n---\nkind: group\nname: \"web\"\nservice:\n  hosts: [a.test]\n"},
		"only comments":  {"# none\n", "# none\nkind: group\nname: \"web\"\nservice:\n  hosts: [a.test]\n"},
		"no change":      {group + "service: {hosts: [ 'a.test' ]}\n", group + "service: {hosts: [ 'a.test' ]}\n"},
		"shared map":     {group + "service: &s {x: 1}\nother: *s\n", ""},
		"merged map":     {group + "x-base: &b {service: {x: 1}}\n<<: *b\n", ""},
		"only CR":        {"kind: group\rname: web\r", ""},
		"not UTF-8":      {group + "# \xe9\n", ""},
	} {
		for form, convert := range forms {
			got, err := change.Apply(convert(c.text))
			if c.want == "" && !errors.Is(err, yamledit.ErrUnsafe) {
				t.Errorf("%s, %s: got %q, want a refusal", name, form, got)
			}
			if c.want != "" && got != convert(c.want) {
				t.Errorf("%s, %s: got %q, %v; want %q", name, form, got, err, convert(c.want))
			}
		}
	}
}
