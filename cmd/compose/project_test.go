package compose_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// files are the texts of a project by their paths. One that begins with "-> " is a link; a path that ends with / is a directory.
type files map[string]string

// write puts the files into a directory called shop. The directory beside it has a secret, and a Compose file.
func (f files) write(t *testing.T) (dir string) {
	t.Helper()
	parent := t.TempDir()
	dir = filepath.Join(parent, "shop")

	all := files{"../outside/secret.env": "STOLEN=hunter22\n", "../outside/compose.yaml": "services: {base: {image: stolen}}\n"}
	for _, set := range []files{all, f} {
		for name, text := range set {
			path := filepath.Join(dir, name)
			must(t, os.MkdirAll(filepath.Dir(path), 0o755))

			if target, isLink := strings.CutPrefix(text, "-> "); isLink {
				must(t, os.Symlink(target, path))
			} else if strings.HasSuffix(name, "/") {
				must(t, os.MkdirAll(path, 0o755))
			} else {
				must(t, os.WriteFile(path, []byte(strings.ReplaceAll(text, "PARENT", parent)), 0o644))
			}
		}
	}
	return dir
}

// outcome is a translation, with paths from the project's directory in its messages.
type outcome struct {
	*compose.Result
	notes, refusal string
}

func (f files) translate(t *testing.T, facts compose.Facts) outcome {
	t.Helper()
	dir := f.write(t)
	return translateIn(t, dir, compose.Options{}, facts)
}

func translateIn(t *testing.T, dir string, o compose.Options, facts compose.Facts) (out outcome) {
	t.Helper()
	o.Files = append([]string{filepath.Join(dir, "compose.yaml")}, o.Files...)
	project, err := compose.Load(t.Context(), o)
	if err == nil {
		out.Result, err = compose.Translate(project, facts)
	}

	if err != nil {
		return outcome{refusal: strings.ReplaceAll(err.Error(), dir+"/", "")}
	}
	for _, note := range out.Notes {
		out.notes += strings.ReplaceAll(note.String(), dir+"/", "") + "\n"
	}
	return out
}

// field returns a field such as "group/shop-web service.hosts" as JSON.
func (o outcome) field(t *testing.T, name string) string {
	t.Helper()
	if o.Result == nil {
		t.Fatalf("refused: %s", o.refusal)
	}

	ref, path, _ := strings.Cut(name, " ")
	var value any
	for _, r := range o.Resources {
		if r.Kind+"/"+r.Name == ref {
			value = r.Fields
		}
	}
	for key := range strings.SplitSeq(path, ".") {
		object, _ := value.(map[string]any)
		value = object[key]
	}

	raw, err := json.Marshal(value)
	must(t, err)
	text := string(raw)
	for _, u := range o.Uploads {
		if u.Build != nil {
			u.Path = "build"
		}
		text = strings.ReplaceAll(text, u.ID, "<"+u.Path+">")
	}
	return text
}

// applied returns the facts of a cluster to which the translation was applied.
func (o outcome) applied(t *testing.T) compose.Facts {
	t.Helper()
	if o.Result == nil {
		t.Fatalf("refused: %s", o.refusal)
	}

	facts := compose.Facts{Groups: map[string]*fsm.Group{}, Templates: map[string]*fsm.Template{}, Volumes: map[string][]string{}}
	for _, r := range o.Resources {
		raw, err := json.Marshal(r.Fields)
		must(t, err)
		facts.Resources = append(facts.Resources, r.Ref)

		switch r.Kind {
		case fsm.KindGroup:
			facts.Groups[r.Name] = new(fsm.Group)
			must(t, json.Unmarshal(raw, facts.Groups[r.Name]))
		case fsm.KindTemplate:
			template := new(fsm.Template)
			must(t, json.Unmarshal(raw, template))
			if template.Image != "" {
				template.Image += "@" + pinned
			}
			facts.Templates[r.Name] = template
			for _, v := range template.Volumes {
				if v.Owner == "" {
					facts.Volumes[r.Name] = append(facts.Volumes[r.Name], v.Name)
				}
			}
		}
	}
	return facts
}

var pinned = fsm.DigestPrefix + strings.Repeat("a", 64)

// want is what a case expects. Texts need only be contained.
type want struct {
	fields                map[string]string
	note, refusal, review string
}

func (o outcome) expect(t *testing.T, w want) {
	t.Helper()
	if w.refusal != "" || o.Result == nil {
		if w.refusal == "" || !strings.Contains(o.refusal, w.refusal) {
			t.Errorf("the refusal is %q, want %q", o.refusal, w.refusal)
		}
		return
	}

	for name, value := range w.fields {
		if got := o.field(t, name); got != value {
			t.Errorf("%s is %s, want %s", name, got, value)
		}
	}
	if !strings.Contains(o.notes, w.note) {
		t.Errorf("the notes lack %q:\n%s", w.note, o.notes)
	}
	if got := strings.Join(o.Reviews, "\n"); !strings.Contains(got, w.review) || (w.review == "") != (got == "") {
		t.Errorf("the reasons for a review are %q, want %q", got, w.review)
	}
}

// web is a project whose service web has some keys on line 4, and more lines after it.
func web(keys string, more ...string) files {
	return files{"compose.yaml": "services:\n  web:\n    image: app:1\n    " + keys + "\n" + strings.Join(more, "\n")}
}

func (f files) with(name, text string) files {
	f[name] = text
	return f
}

func is(pairs ...string) map[string]string {
	fields := map[string]string{}
	for k := 0; k < len(pairs); k += 2 {
		fields[pairs[k]] = pairs[k+1]
	}
	return fields
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
