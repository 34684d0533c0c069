package cli

import (
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
	"github.com/pacelinehq/paceline/internal/text/spell"
)

// inheritance merges the templates of some files into those that extend them.
type inheritance struct {
	templates map[string]*item
	names     []string
	reader    *yamlfile.Reader // inherited fields count against its limits
}

// completeTemplates gives each template its inherited fields, and then its default driver.
func completeTemplates(list []item, reader *yamlfile.Reader) error {
	h := inheritance{templates: map[string]*item{}, reader: reader}
	for k, i := range list {
		_, extends := i.fields[fleetfile.ExtendsField]
		switch {
		case i.kind == fsm.KindTemplate:
			h.templates[i.names[0]] = &list[k]
			h.names = append(h.names, i.names[0])
		case extends:
			return usagef("%s: %s cannot extend another resource; only templates can", i.origin.placeOf(fleetfile.ExtendsField), i)
		}
	}

	for _, name := range h.names {
		if err := h.resolve([]string{name}); err != nil {
			return err
		}
	}

	// Only now, or a default would be inherited by a template with an image.
	for _, t := range h.templates {
		completeDriver(t.fields)
	}
	return nil
}

// resolve merges the last template of a chain, in which each extends the next.
func (h inheritance) resolve(chain []string) error {
	t := h.templates[chain[len(chain)-1]]
	value, extends := t.fields[fleetfile.ExtendsField]
	if !extends {
		return nil
	}

	name, _ := value.(string)
	base, exists := h.templates[name]
	switch {
	case name == "":
		return &usageError{text: t.origin.placeOf(fleetfile.ExtendsField) + ": extends must be the name of one template", hint: "for example: extends: web"}
	case !exists:
		return h.errUnknown(t, name)
	case slices.Contains(chain, name):
		cycle := slices.Concat(chain[slices.Index(chain, name):], []string{name})
		return &usageError{text: t.origin.placeOf(fleetfile.ExtendsField) + ": extends forms a cycle: " + strings.Join(cycle, " → "), hint: "remove extends from one of these templates"}
	}

	if err := h.resolve(append(chain, name)); err != nil {
		return err
	}
	if err := h.reader.Spend(t.origin.file, t.origin.value.Line, sizeOf(map[string]any(base.fields))); err != nil {
		return errInput(err)
	}
	t.inherit(base)
	return nil
}

func (h inheritance) errUnknown(t *item, name string) error {
	err := usagef("%s: %s extends %q, which these files do not define", t.origin.placeOf(fleetfile.ExtendsField), t, name)
	err.hint = "add the file that defines it with -f; templates in the cluster cannot be extended"

	others := slices.DeleteFunc(slices.Clone(h.names), func(other string) bool { return other == t.names[0] })
	nearest := spell.Nearest(name, others)
	if nearest != "" {
		err.hint = "did you mean " + nearest + "?"
	}
	return err
}

// inherit applies a template's own fields to a copy of those of its base, as a merge patch.
func (i *item) inherit(base *item) {
	inherited := client.MergePatch(nil, base.fields)
	for _, field := range []string{"version", "revision", "createdAt"} { // of what `get -o yaml` prints
		delete(inherited, field)
	}

	_, hasOwnArtifact := i.fields[artifactField]
	if !hasOwnArtifact {
		i.artifactFile = base.artifactFile
	}

	delete(i.fields, fleetfile.ExtendsField)
	client.DropCheckFields(inherited, i.fields)
	i.fields = client.MergePatch(inherited, i.fields)
	i.origin.base = base.origin
}

// sizeOf measures the fields of a description.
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
