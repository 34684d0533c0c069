package manual_test

import (
	"flag"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/app"
	"github.com/pacelinehq/paceline/internal/testing/manual"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

const repository = "../../.."

var update = flag.Bool("update", false, "rewrite docs/reference")

func TestReferenceIsCurrent(t *testing.T) {
	repo := os.DirFS(repository)
	pages, err := manual.Generate(repo, app.CommandTree())
	must(t, err)
	if *update {
		for name, page := range pages {
			must(t, os.WriteFile(filepath.Join(repository, manual.Dir, name), []byte(page), 0o644))
		}
	}

	for _, name := range stalePages(t, repo, pages) {
		t.Errorf("%s/%s is stale: run make docs", manual.Dir, name)
	}
}

// stalePages returns the pages that differ from the generated ones, are missing, or should not exist.
func stalePages(t *testing.T, repo fs.FS, pages map[string]string) []string {
	t.Helper()
	files, err := fs.Glob(repo, manual.Dir+"/*")
	must(t, err)

	stale := maps.Clone(pages)
	for _, file := range files {
		name := path.Base(file)
		text := read(t, repo, file)
		if pages[name] == text {
			delete(stale, name)
		} else if strings.HasPrefix(text, manual.NoticePrefix) {
			stale[name] = ""
		}
	}
	return slices.Sorted(maps.Keys(stale))
}

// Each change of the code makes its page stale, or fails generation until the template explains it.
func TestPlantedChanges(t *testing.T) {
	tier.Require(t, tier.CI)
	repo := os.DirFS(repository)
	current, err := manual.Generate(repo, app.CommandTree())
	must(t, err)

	for _, tc := range []struct {
		name           string
		file, old, new string
		tree           func(root, agent *cobra.Command)
		stale, err     string
	}{
		{name: "nothing"},
		{name: "page without its notice", stale: "cli.md", file: "docs/reference/cli.md", old: manual.NoticePrefix, new: ""},
		{name: "notice without a template", stale: "volumes.md", file: "docs/reference/volumes.md", old: "# Volume reference", new: manual.NoticePrefix},
		{name: "command", stale: "cli.md", tree: func(root, _ *cobra.Command) {
			root.AddCommand(&cobra.Command{Use: "planted", Run: func(*cobra.Command, []string) {}})
		}},
		{name: "flag of agent", stale: "configuration.md", tree: func(_, agent *cobra.Command) { agent.Flags().Bool("planted", false, "") }},
		{name: "limit", stale: "limits.md", file: "fsm/validate_names.go", old: "= 63", new: "= 64"},
		{name: "renamed limit", err: "maxName", file: "fsm/validate_names.go", old: "maxName ", new: "maxPlanted "},
		{name: "field", stale: "resources.md", file: "httpapi/testdata/openapi.json", old: `"pricePerHour":`, new: `"planted":`},
		{name: "operation", stale: "api.md", file: "httpapi/testdata/openapi.json", old: `"/v1/groups":`, new: `"/v1/planted":`},
		{name: "metric", stale: "metrics.md", file: "cluster/metrics.go", old: `"heals_total"`, new: `"planted_total"`},
		{name: "status", stale: "problem-codes.md", file: "httpapi/internal/api/problem.go", old: "http.StatusGatewayTimeout", new: "http.StatusBadGateway"},
		{name: "renamed event", err: "node.joined", file: "httpapi/internal/eventapi/derive.go", old: `"node.joined"`, new: `"node.planted"`},
		{name: "new event", err: "group.planted", file: "fsm/autoscale_decisions.go", old: "\tActivityLost ", new: "\tActivityPlanted = \"planted\"\n\tActivityLost "},
	} {
		t.Run(tc.name, func(t *testing.T) {
			planted := overlay{repo, fstest.MapFS{}}
			for name, page := range current {
				planted.put(path.Join(manual.Dir, name), page)
			}
			if tc.file != "" {
				planted.put(tc.file, strings.ReplaceAll(read(t, repo, tc.file), tc.old, tc.new))
			}
			root := app.CommandTree()
			if tc.tree != nil {
				tc.tree(root, agentOf(t, root))
			}

			pages, err := manual.Generate(planted, root)
			if tc.err != "" {
				if err == nil || !strings.Contains(err.Error(), tc.err) {
					t.Fatalf("the error is %v, want one about %s", err, tc.err)
				}
				return
			}
			must(t, err)
			if stale := strings.Join(stalePages(t, planted, pages), " "); stale != tc.stale {
				t.Errorf("stale pages: %q, want %q", stale, tc.stale)
			}
		})
	}
}

// The generator leaves out no command and no flag of agent.
func TestEveryCommandAndSettingIsDocumented(t *testing.T) {
	pages, err := manual.Generate(os.DirFS(repository), app.CommandTree())
	must(t, err)
	root := app.CommandTree()
	if missing := undocumented(t, root, pages); len(missing) > 0 {
		t.Errorf("not in the manual: %q", missing)
	}

	agent := agentOf(t, root)
	agent.Flags().Bool("planted", false, "")
	agent.AddCommand(&cobra.Command{Use: "planted"})
	want := []string{"paceline agent planted", "--planted"}
	if missing := undocumented(t, root, pages); !slices.Equal(missing, want) {
		t.Errorf("found %q, planted %q", missing, want)
	}
}

func undocumented(t *testing.T, root *cobra.Command, pages map[string]string) []string {
	t.Helper()
	var missing []string
	var walk func(*cobra.Command)
	walk = func(parent *cobra.Command) {
		for _, c := range parent.Commands() {
			if c.Hidden || c.Deprecated != "" {
				continue
			}
			if !strings.Contains(pages["cli.md"], "# "+c.CommandPath()+"\n") {
				missing = append(missing, c.CommandPath())
			}
			walk(c)
		}
	}
	walk(root)

	flagEnds := strings.NewReplacer("[", " ", "` |", " ")
	settings := flagEnds.Replace(pages["configuration.md"])
	agentOf(t, root).Flags().VisitAll(func(f *pflag.Flag) {
		if !strings.Contains(settings, "\n| `--"+f.Name+" ") {
			missing = append(missing, "--"+f.Name)
		}
	})
	return missing
}

func agentOf(t *testing.T, root *cobra.Command) *cobra.Command {
	t.Helper()
	agent, _, err := root.Find([]string{"agent"})
	must(t, err)
	return agent
}

// overlay is a file system in which some files have other contents.
type overlay struct {
	fs.FS
	changed fstest.MapFS
}

func (o overlay) put(name, text string) { o.changed[name] = &fstest.MapFile{Data: []byte(text)} }

func (o overlay) Open(name string) (fs.File, error) {
	if o.changed[name] != nil {
		return o.changed.Open(name)
	}
	return o.FS.Open(name)
}

func read(t *testing.T, repo fs.FS, name string) string {
	t.Helper()
	raw, err := fs.ReadFile(repo, name)
	must(t, err)
	return string(raw)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
