package manual

import (
	"fmt"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// kindPages renders what the reference says about kinds of resources, so that a new one needs no line in a template.
type kindPages struct {
	api    *openAPI
	events *catalog
	// shown has the schemas that a page has rendered.
	shown map[string]bool
}

// names lists the kinds that files describe.
func (*kindPages) names() string {
	var names []string
	for _, k := range fsm.ResourceKinds() {
		if k.Level != 0 {
			names = append(names, code(k.Name))
		}
	}

	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

func (p *kindPages) resource(schema string) (string, error) {
	p.shown[schema] = true
	return p.api.resource(schema)
}

// otherResources renders a section for each kind in files that has a schema, and has had no section so far.
func (p *kindPages) otherResources() (string, error) {
	var sections []string
	for _, k := range fsm.ResourceKinds() {
		name := k.Type.Name()
		s, hasSchema := p.api.Components.Schemas[name]
		if k.Level == 0 || !hasSchema || p.shown[name] {
			continue
		}

		fields, err := p.resource(name)
		if err != nil {
			return "", err
		}
		about := strings.Replace(prose(s.Description), name, "A "+nounOf(k), 1)
		sections = append(sections, fmt.Sprintf("## %s\n\n%s\n\n%s", capitalize(nounOf(k)), about, fields))
	}
	return strings.Join(sections, "\n\n"), nil
}

// plainEvents renders the rows of the kinds for which httpapi derives no events of their own.
func (p *kindPages) plainEvents() string {
	hasOwn := map[string]bool{}
	for eventType := range p.events.cells {
		kind, _, _ := strings.Cut(eventType, ".")
		hasOwn[kind] = true
	}

	var rows []string
	for _, k := range fsm.ResourceKinds() {
		if hasOwn[k.Name] {
			continue
		}
		for _, step := range []string{"created", "updated", "deleted"} {
			rows = append(rows, fmt.Sprintf("| %s | A %s was %s. |", code(k.Name+"."+step), nounOf(k), step))
		}
	}
	return strings.Join(rows, "\n")
}

func nounOf(k fsm.ResourceKind) string { return strings.ReplaceAll(k.Name, "-", " ") }
