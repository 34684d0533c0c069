// Package kindtest has a sample of each kind of resource, for the tests that go through all kinds.
package kindtest

import (
	"bytes"
	"cmp"
	"embed"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

//go:embed samples/*.json
var files embed.FS

// Sample is the file samples/KIND.json. Its resource may use the group "web", the templates "web" and "machine",
// and the secrets "hook", "beat" and "bucket".
type Sample struct {
	Kind fsm.ResourceKind `json:"-"`
	// Name is the resource's name in a plan.
	Name string
	// Fields is the body of its PUT, and Patch changes one of its settings.
	Fields, Patch json.RawMessage
	// Reader and Writer are the least roles for its routes.
	Reader, Writer string
	// Command is its noun on the command line.
	Command string
	// Status changes its status alone; in the body, "REVISION" stands for the resource's revision.
	Status struct {
		Command string
		Body    json.RawMessage
	}
	// Foreign are fields that it has after a restore in another cluster; null for those that it lacks then.
	Foreign map[string]any
	// Except has the reason for each column of the conformance test that the kind fails.
	Except map[string]string

	// Create, Change, Write and Read are for a kind without PUT, PATCH or GET. Write follows Change, and is conditional.
	Create, Change []Request
	Write, Read    Request
	// Secrets are the requests that a rebuilt cluster needs, because an export has no keys.
	Secrets []Request
}

// Request is a request to the API. A Body that is a JSON string is sent as bytes.
type Request struct {
	Method, Path string
	Body         json.RawMessage
}

// Samples returns the samples in the order of the kinds. It panics unless each kind has one.
func Samples() (list []Sample) {
	for _, k := range fsm.ResourceKinds() {
		s, err := read(k)
		if err != nil {
			panic(fmt.Sprintf("kind %s has no valid sample in internal/testing/kindtest: %v", k.Name, err))
		}
		list = append(list, s)
	}

	if all, _ := files.ReadDir("samples"); len(all) != len(list) {
		panic("internal/testing/kindtest has a sample of a kind that fsm lacks")
	}
	return list
}

func read(k fsm.ResourceKind) (Sample, error) {
	raw, err := files.ReadFile("samples/" + k.Name + ".json")
	if err != nil {
		return Sample{}, err
	}

	s := Sample{Kind: k}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&s); err != nil {
		return s, err
	}

	if s.Create == nil {
		s.Create = []Request{{http.MethodPut, s.Path(), s.Fields}}
	}
	if s.Change == nil {
		s.Change = []Request{{http.MethodPatch, s.Path(), s.Patch}}
	}
	if s.Write.Method == "" {
		s.Write = s.Change[0]
	}
	s.Read = Request{Method: http.MethodGet, Path: cmp.Or(s.Read.Path, s.Path())}
	return s, nil
}

var param = regexp.MustCompile(`\{\w+\}`)

// Path is where the API has the resource.
func (s Sample) Path() string {
	names := strings.Split(s.Name, "/")
	return param.ReplaceAllStringFunc(s.Kind.Path, func(string) string {
		name := names[0]
		names = names[1:]
		return name
	})
}
