// Package fleetfile reads the documents of a fleet file as resources.
//
// The CLI reads files with it, and the API the text of a plan or an apply, so that a document means the same to both.
// TestTextAndFileAgree in cmd/cli compares them.
package fleetfile

import (
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/input/yamlfile"
)

// ExtendsField names the template whose fields another one inherits. Only files have it.
const ExtendsField = "extends"

// BuildField holds a template's [Build]. Only files have it.
const BuildField = "build"

// Build says how the folder that is a template's artifact is built.
type Build struct {
	// Command is a shell command, which runs in that folder.
	Command string `json:"command"`
	// Output lists the files and folders that it writes, relative to that folder.
	Output []string `json:"output"`
	// Platform is the platform that a deploy builds for; "" for that of the nodes.
	Platform string `json:"platform"`
}

// onlyName is the name of the one resource of a kind whose documents have none.
const onlyName = "cluster"

// Kinds are those that files describe, in the order in which they need each other.
var Kinds = slices.DeleteFunc(fsm.ResourceKinds(), func(k fsm.ResourceKind) bool { return k.Level == 0 })

// tellingFields has a field by which a document without a kind is recognized, such as what `get -o yaml` prints. Of two, the later kind's counts.
var tellingFields = map[string]string{
	fsm.KindTemplate: "driver", fsm.KindGroup: "template", fsm.KindPolicy: "metric", fsm.KindCron: "at",
	fsm.KindKeyspace: "owners", fsm.KindNotifier: "urlSecret", fsm.KindPool: "provider", fsm.KindBackupSchedule: "keep",
}

// Resource is what a document describes.
type Resource struct {
	Kind string
	// Names are the parts of its name, such as a policy's group and its own name.
	Names []string
	// Fields are the body of its PUT, and [ExtendsField] and [BuildField] if the document has them.
	Fields map[string]any
	Blanks Blanks
}

// Read returns the resource of a document, or a [*textfile.Error]. Source is what messages call the whole document.
func Read(decoder *yamlfile.Decoder, doc *yamlfile.Value, source string) (Resource, error) {
	kind, names := Identify(doc)
	if kind == "" {
		return Resource{}, errKind(decoder.Name, doc)
	}
	if missing := slices.Index(names, ""); missing >= 0 {
		field := nameFields(kind)[missing]
		return Resource{}, &textfile.Error{Name: source, Cause: "the " + kind + " has no " + field, Remedy: "add a line such as " + field + ": web"}
	}

	fields, err := decoder.Decode(doc, Type(kind))
	if err != nil {
		return Resource{}, err
	}
	delete(fields, "kind")

	if err := ASCIIHosts(fields); err != nil {
		line, _ := doc.LineOf("service.hosts")
		return Resource{}, &textfile.Error{Name: decoder.Name, Line: line, Cause: err.Error()}
	}
	return Resource{Kind: kind, Names: names, Fields: fields, Blanks: BlanksOf(decoder)}, nil
}

// Identify returns the kind of a document and the parts of its name; "" for each that it lacks.
func Identify(doc *yamlfile.Value) (kind string, names []string) {
	kind = kindOf(doc)
	fields := nameFields(kind)
	if len(fields) == 0 {
		return kind, []string{onlyName}
	}

	for _, field := range fields {
		name := ""
		if v := doc.Get(field); v != nil && v.Kind == yamlfile.Scalar {
			name = v.Text
		}
		names = append(names, name)
	}
	return kind, names
}

func kindOf(doc *yamlfile.Value) (kind string) {
	said := doc.Get("kind")
	for _, k := range Kinds {
		field, isTold := tellingFields[k.Name]
		if (said != nil && strings.EqualFold(said.Text, k.Name)) || (said == nil && isTold && doc.Get(field) != nil) {
			kind = k.Name
		}
	}
	return kind
}

// KindNamed returns a kind; the zero value if files describe none of that name.
func KindNamed(name string) fsm.ResourceKind {
	for _, k := range Kinds {
		if k.Name == name {
			return k
		}
	}
	return fsm.ResourceKind{}
}

// KindNames returns the names of [Kinds].
func KindNames() (names []string) {
	for _, k := range Kinds {
		names = append(names, k.Name)
	}
	return names
}

// nameFields returns the fields that name a resource of a kind.
func nameFields(kind string) []string {
	fields := []string{"group", "name"}
	return fields[len(fields)-strings.Count(KindNamed(kind).Path, "{"):]
}

// Type returns the type whose fields a document of a kind has, or nil.
func Type(kind string) reflect.Type {
	if kind != fsm.KindTemplate {
		return KindNamed(kind).Type
	}
	return reflect.TypeFor[struct {
		fsm.Template
		Extends string `json:"extends"`
		Build   *Build `json:"build"`
	}]()
}

func errKind(file string, doc *yamlfile.Value) error {
	names := KindNames()
	last := len(names) - 1
	known := strings.Join(names[:last], ", ") + " or " + names[last]

	said := doc.Get("kind")
	if said == nil {
		return &textfile.Error{Name: file, Line: doc.Line, Cause: "the document does not specify a kind", Remedy: "add a kind field: " + known}
	}

	line, _ := doc.LineOf("kind")
	return &textfile.Error{Name: file, Line: line, Cause: "kind cannot be " + said.Describe(), Remedy: "write one of " + known}
}
