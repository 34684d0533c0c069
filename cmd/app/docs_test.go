package app_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/handbook"
	"github.com/pacelinehq/paceline/docs"
)

func TestDocsCommand(t *testing.T) {
	for _, c := range []struct {
		args  []string
		code  int
		start string
	}{
		{nil, exit.OK, "# The Paceline manual\n"},
		{[]string{"sessions"}, exit.OK, "# Sessions\n"},
		{[]string{"docs/troubleshooting.md#restore-lost-keys"}, exit.OK, "### Restore lost keys\n"},
		{[]string{"sessions", "-o", "json"}, exit.OK, `{"topic":"sessions","title":"Sessions",`},
		{[]string{"scale", "on", "CPU"}, exit.OK, "Autoscaling: Scale on CPU\n"},
		{[]string{"durable", "keys"}, exit.OK, "Durable keys\n"},
		{[]string{"actors"}, exit.OK, "Durable keys\n"},
		{[]string{"app-shards"}, exit.OK, "# Shard maps in detail\n"},
		{[]string{"reference/app-shards"}, exit.OK, "# Shard maps in detail\n"},
		{[]string{"--search", "placement", "-o", "json"}, exit.OK, `{"items":[{"topic":`},
		{[]string{"sessions#gone"}, exit.OK, "note: the page has no such heading, so this is the whole page\n# Sessions\n"},
		{[]string{"xyzzy"}, exit.NotFound, `paceline: the manual has nothing about "xyzzy"`},
		{[]string{"--search"}, exit.Usage, "paceline: --search needs words"},
		{[]string{strings.Repeat("a", 201)}, exit.Usage, "paceline: a search may have at most 200 bytes"},
	} {
		var out strings.Builder
		root := app.NewRoot(cli.Options{Out: &out, Err: &out})

		code := cli.Run(t.Context(), root, append([]string{"docs"}, c.args...))
		if code != c.code || !strings.HasPrefix(out.String(), c.start) {
			t.Errorf("docs %q: exit code %d, want %d and %q, in\n%.300s", c.args, code, c.code, c.start, out.String())
		}
	}
}

// Released commands without a client ignore an unknown format, and scripts may rely on that.
func TestAnUnknownFormat(t *testing.T) {
	for want, args := range map[int][]string{exit.Usage: {"docs"}, 0: {"keygen", t.TempDir() + "/key"}} {
		var out strings.Builder
		root := app.NewRoot(cli.Options{Out: &out, Err: &out})

		if code := cli.Run(t.Context(), root, append(args, "-o", "bogus")); code != want {
			t.Errorf("%q: exit code %d, want %d, and\n%.300s", args, code, want, out.String())
		}
	}
}

// The binary must give headings the anchors that the links of the pages use.
func TestCarriedLinksLeadToTheirHeadings(t *testing.T) {
	manual := handbook.New(docs.Pages)
	links := 0
	for _, name := range manual.Names() {
		page, _ := manual.Read(name)
		if !strings.HasPrefix(page.Format(80), "# ") {
			t.Errorf("%s does not begin with its title", name)
		}

		for rest := slices.Clone(page.Elements); len(rest) > 0; rest = rest[1:] {
			rest = append(rest, rest[0].Children...)
			topic := rest[0].Topic
			if topic == "" {
				continue
			}

			links++
			if target, _ := manual.Read(topic); target.Topic != topic {
				t.Errorf("%s links to %s, which opens %q", name, topic, target.Topic)
			}
		}
	}
	if links == 0 {
		t.Error("no page has a link")
	}
}
