package filecmd

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/build"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// Item is one description of a resource in a file.
type Item struct {
	source string // where it stands, for people; no two items have the same
	Origin *spec.Origin
	Kind   string
	Names  []string // see spec.PathOf
	Fields spec.Document
	// Build is a template's build step, which is not among its Fields; nil for none.
	Build *build.Step
	// artifactFile is the file in which a template's artifact is written. A path is relative to it.
	artifactFile string
}

// String names the item as commands do: "policy web busy".
func (i Item) String() string { return i.Kind + " " + strings.Join(i.Names, " ") }

// fleet holds the resources that the files of one command describe.
type fleet struct {
	items   []Item
	sources map[string]string // of the items, by their names

	skipped, subdirectories []string

	reader  yamlfile.Reader
	decoder yamlfile.Decoder
}

// add decodes one document of a file, and adds its resource to the fleet. It refuses a resource that is defined twice.
func (f *fleet) add(file string, from *spec.Origin, source string) error {
	i := Item{source: source, Origin: from, artifactFile: file}
	i.Kind, i.Names = fleetfile.Identify(from.Value)

	isCompose := i.Kind == "" && from.Value.Get("kind") == nil && from.Value.Get("services") != nil
	if isCompose {
		return &exit.UsageError{Text: from.String() + ": this is a Compose file", Hint: "name it with the first -f, by its path, and without Paceline's own files"}
	}
	if first := f.sources[i.String()]; first != "" {
		return &exit.UsageError{Text: fmt.Sprintf("%s: %s is already defined in %s", source, i, first), Hint: "remove or rename one of them"}
	}

	f.decoder.Name = from.File
	resource, err := fleetfile.Read(&f.decoder, from.Value, source)
	if err != nil {
		return spec.AsUsage(err)
	}
	i.Fields = resource.Fields
	from.Explanations, from.Blanks = f.decoder.Explanations, resource.Blanks

	f.sources[i.String()] = source
	f.items = append(f.items, i)
	return nil
}

// ReadItems reads the resources in files and directories, sorted so that each comes after those that it needs.
func ReadItems(env *command.Env, paths []string) ([]Item, error) {
	f, err := readFleet(env, paths, nil)
	if err != nil {
		return nil, err
	}
	return f.items, nil
}

// readFleet reads the resources in files and directories, adds a cluster's overlays, resolves extends, and sorts the resources by kind.
func readFleet(env *command.Env, paths []string, cluster namer) (*fleet, error) {
	f := &fleet{sources: map[string]string{}}
	defer noteSubdirectories(env.Out, f, paths) // also with an error, which a skipped directory may explain

	var files []string
	for _, path := range paths {
		if err := checkNotOverlay(path, cluster); err != nil {
			return nil, err
		}

		l, err := listFilesFor(env, path, cluster)
		if err != nil {
			return nil, err
		}
		noteSkipped(env.Out, l)
		files = append(files, l.files...)
		f.skipped = slices.Concat(f.skipped, l.skipped, l.overlays)
		f.subdirectories = append(f.subdirectories, l.subdirectories...)

		for _, file := range l.files {
			if err := addFile(env, f, file); err != nil {
				return nil, err
			}
		}
	}
	if err := f.checkMissedOverlay(env, cluster); err != nil {
		return nil, err
	}
	if err := f.addOverlays(env, files, cluster); err != nil {
		return nil, err
	}
	if len(f.items) == 0 {
		return nil, exit.Usagef("no resources found in %s", strings.Join(paths, ", "))
	}

	if err := resolveTemplates(f.items, &f.reader); err != nil {
		return nil, err
	}
	for k := range f.items {
		i := &f.items[k]
		if err := cmp.Or(i.Origin.CheckEntries(i.Fields), i.takeBuild()); err != nil {
			return nil, err
		}
	}

	slices.SortStableFunc(f.items, func(x, y Item) int { return cmp.Compare(kindIndex(x.Kind), kindIndex(y.Kind)) })
	return f, nil
}

// addFile adds each document of a file to a fleet.
func addFile(env *command.Env, f *fleet, file string) error {
	docs, err := spec.ParseFile(env, &f.reader, file)
	if err != nil {
		return err
	}

	isLineTaken := map[int]bool{}
	for n, from := range docs {
		source := from.String()
		if isLineTaken[from.Value.Line] { // documents share a line in JSON without line breaks
			source += fmt.Sprintf(", document %d", n+1)
		}
		isLineTaken[from.Value.Line] = true

		if err := f.add(file, from, source); err != nil {
			return err
		}
		spec.WarnOfBlanks(env.Out, from)
	}
	return nil
}

// locate adds FILE:LINE to the fields that a node has refused. The node's error begins with the source of the item at fault.
func (f *fleet) locate(cmd *cobra.Command, err error) error {
	problem, isProblem := errors.AsType[*client.Problem](err)
	if !isProblem {
		return err
	}

	for _, i := range f.items {
		if strings.HasPrefix(problem.Detail, i.source+": ") {
			return i.Origin.Locate(cmd, err)
		}
	}
	return err
}

// checkBlanks refuses a plan in which a blank field of the files removes a limit or a host.
func (f *fleet) checkBlanks(plan *fsm.Plan) error {
	changes := map[fsm.Ref][]fsm.Difference{}
	for _, planned := range plan.Items {
		changes[planned.Ref] = planned.Changes
	}

	for _, i := range f.items {
		ref := fsm.Ref{Kind: i.Kind, Name: strings.Join(i.Names, "/")}
		if err := i.Origin.CheckInheritedBlanks(changes[ref]); err != nil {
			return spec.AsUsage(err)
		}
	}
	return nil
}

// kindIndex returns the place of a kind in [fleetfile.Kinds], or -1.
func kindIndex(name string) int {
	return slices.IndexFunc(fleetfile.Kinds, func(k fsm.ResourceKind) bool { return k.Name == name })
}

// inheritance merges the templates of some files into those that extend them.
type inheritance struct {
	templates map[string]*Item
	names     []string
	reader    *yamlfile.Reader // inherited fields count against its limits
}

// resolveTemplates gives each template its inherited fields, and then its default driver.
func resolveTemplates(list []Item, reader *yamlfile.Reader) error {
	h := inheritance{templates: map[string]*Item{}, reader: reader}
	for k, i := range list {
		_, extends := i.Fields[fleetfile.ExtendsField]
		switch {
		case i.Kind == fsm.KindTemplate:
			h.templates[i.Names[0]] = &list[k]
			h.names = append(h.names, i.Names[0])
		case extends:
			return exit.Usagef("%s: %s cannot extend another resource; only templates can", i.Origin.PlaceOf(fleetfile.ExtendsField), i)
		}
	}

	for _, name := range h.names {
		if err := h.resolve([]string{name}); err != nil {
			return err
		}
	}

	// Defaults come after inheritance. Otherwise a template with an image would inherit the driver of a process.
	for _, t := range h.templates {
		templateflags.SetDefaultDriver(t.Fields)
	}
	return nil
}

// resolve merges the inherited fields into the last template of chain. Each template in chain extends the next one, so a repeated
// name is a cycle.
func (h inheritance) resolve(chain []string) error {
	t := h.templates[chain[len(chain)-1]]
	value, extends := t.Fields[fleetfile.ExtendsField]
	if !extends {
		return nil
	}

	name, _ := value.(string)
	base, exists := h.templates[name]
	switch {
	case name == "":
		return &exit.UsageError{Text: t.Origin.PlaceOf(fleetfile.ExtendsField) + ": extends must be the name of one template", Hint: "for example: extends: web"}
	case !exists:
		return h.errUnknown(t, name)
	case slices.Contains(chain, name):
		cycle := slices.Concat(chain[slices.Index(chain, name):], []string{name})
		return &exit.UsageError{Text: t.Origin.PlaceOf(fleetfile.ExtendsField) + ": extends forms a cycle: " + strings.Join(cycle, " → "), Hint: "remove extends from one of these templates"}
	}

	if err := h.resolve(append(chain, name)); err != nil {
		return err
	}
	if err := h.reader.Spend(t.Origin.File, t.Origin.Value.Line, sizeOf(map[string]any(base.Fields))); err != nil {
		return spec.AsUsage(err)
	}
	t.inherit(base)
	return nil
}

// errUnknown returns the error for a template that extends a name which the files do not define.
func (h inheritance) errUnknown(t *Item, name string) error {
	err := exit.Usagef("%s: %s extends %q, which these files do not define", t.Origin.PlaceOf(fleetfile.ExtendsField), t, name)
	err.Hint = "add the file that defines it with -f; templates in the cluster cannot be extended"

	others := slices.DeleteFunc(slices.Clone(h.names), func(other string) bool { return other == t.Names[0] })
	nearest := spell.Nearest(name, others)
	if nearest != "" {
		err.Hint = "did you mean " + nearest + "?"
	}
	return err
}

// inherit applies a template's own fields to a copy of those of its base, as a merge patch.
func (i *Item) inherit(base *Item) {
	inherited := client.MergePatch(nil, base.Fields)
	for _, field := range []string{"version", "revision", "createdAt"} { // `get -o yaml` prints these, and they describe only the base
		delete(inherited, field)
	}

	_, hasOwnArtifact := i.Fields[artifactField]
	if !hasOwnArtifact {
		i.artifactFile = base.artifactFile
	}

	delete(i.Fields, fleetfile.ExtendsField)
	client.DropCheckFields(inherited, i.Fields)
	i.Fields = client.MergePatch(inherited, i.Fields)

	own := i.Origin
	if own.Base != nil { // it is an overlay's, and has the template's own document as its base
		own = own.Base
	}
	own.Base = base.Origin
}

// sizeOf counts the values and the bytes of text in a description.
func sizeOf(value any) yamlfile.Size {
	size := yamlfile.Size{Values: 1}
	switch value := value.(type) {
	case string:
		size.Bytes = len(value)
	case []any:
		for _, inner := range value {
			size = size.Plus(sizeOf(inner))
		}
	case map[string]any:
		for key, inner := range value {
			size = size.Plus(sizeOf(inner))
			size.Bytes += len(key)
		}
	}
	return size
}
