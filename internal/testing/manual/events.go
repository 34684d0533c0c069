package manual

import (
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
)

// eventLiteral matches an event type, or the noun of one that a constant of fsm completes.
var eventLiteral = regexp.MustCompile(`^[a-z]+\.[a-z_]*$`)

// eventSuffixes selects the constants of fsm that complete each noun.
var eventSuffixes = map[string]func(declared) bool{
	"group.":   func(d declared) bool { return strings.HasPrefix(d.name, "Activity") && d.name != "ActivityVolume" },
	"node.":    func(d declared) bool { return d.typ == "NodeState" },
	"machine.": func(d declared) bool { return d.typ == "PoolMachineState" },
	"rollout.": func(d declared) bool { return d.typ == "RolloutState" },
	"instance.": func(d declared) bool {
		return d.typ == "InstanceState" || slices.Contains([]string{"Healthy", "Unhealthy", "HealthFlapping"}, d.name)
	},
	"run.": func(d declared) bool { // only the end of a run is an event
		return slices.Contains([]string{"RunSucceeded", "RunFailed", "RunCanceled", "RunUnknown"}, d.name)
	},
}

// eventTypes finds the types of events in the functions below httpapi that derive them.
func eventTypes(src *source) (*catalog, error) {
	files, err := src.files("httpapi/internal/*")
	if err != nil {
		return nil, err
	}

	types := newCatalog("event type")
	types.add(client.EventReset)
	types.add(client.EventStale)
	for _, literal := range eventLiterals(files) {
		if !strings.HasSuffix(literal, ".") {
			types.add(literal)
			continue
		}

		match, ok := eventSuffixes[literal]
		if !ok {
			return nil, fmt.Errorf("eventSuffixes does not say what completes the event type %q", literal)
		}
		suffixes, err := src.stringConstants("fsm", match)
		if err != nil {
			return nil, err
		}
		for _, suffix := range suffixes {
			types.add(literal + suffix)
		}
	}
	return types, nil
}

// eventSources are the types that events are derived from: a change, or the rows of one.
var eventSources = []string{"Change", "Node"}

// eventLiterals returns the event types and nouns in all functions that turn one of eventSources into a client.Event.
func eventLiterals(files []*ast.File) []string {
	var list []string
	collect := func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			if text, _ := stringOf(n); eventLiteral.MatchString(text) {
				list = append(list, text)
			}
		case *ast.CallExpr:
			if lastName(n.Fun) == "AccessEvent" { // (change, noun, name, changed, removed)
				noun, _ := stringOf(n.Args[1])
				changed, _ := stringOf(n.Args[3])
				removed, _ := stringOf(n.Args[4])
				list = append(list, noun+".created", noun+"."+changed, noun+"."+removed)
			}
		}
		return true
	}

	for _, file := range files {
		for _, decl := range file.Decls {
			fn, ok := decl.(*ast.FuncDecl)
			if ok && slices.Contains(eventSources, firstType(fn.Type.Params)) && firstType(fn.Type.Results) == "Event" {
				ast.Inspect(fn.Body, collect)
			}
		}
	}
	return list
}

func firstType(fields *ast.FieldList) string {
	if fields.NumFields() == 0 {
		return ""
	}
	if pointer, ok := fields.List[0].Type.(*ast.StarExpr); ok {
		return lastName(pointer.X)
	}
	return lastName(fields.List[0].Type)
}
