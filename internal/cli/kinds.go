package cli

import (
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// kinds are those that files describe, in the order in which they need each other.
var kinds = slices.DeleteFunc(fsm.ResourceKinds(), func(k fsm.ResourceKind) bool { return k.Level == 0 })

// onlyName is the name of the one resource of a kind whose documents have none.
const onlyName = "cluster"

var pathParam = regexp.MustCompile(`\{\w+\}`)

// kindIndex returns the place of a kind in kinds, or -1.
func kindIndex(name string) int {
	return slices.IndexFunc(kinds, func(k fsm.ResourceKind) bool { return k.Name == name })
}

// kindNamed returns a kind; the zero value if files describe none of that name.
func kindNamed(name string) fsm.ResourceKind {
	if at := kindIndex(name); at >= 0 {
		return kinds[at]
	}
	return fsm.ResourceKind{}
}

func kindNames() (names []string) {
	for _, k := range kinds {
		names = append(names, k.Name)
	}
	return names
}

// kindChoice is as in "template, group or policy".
func kindChoice() string {
	names := kindNames()
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " or " + names[last]
}

// nameFields returns the fields that name a resource of a kind.
func nameFields(kind string) []string {
	fields := []string{"group", "name"}
	return fields[len(fields)-strings.Count(kindNamed(kind).Path, "{"):]
}

// pathOf is where the API has a resource, given the values of its [nameFields].
func pathOf(kind string, names ...string) string {
	return pathParam.ReplaceAllStringFunc(kindNamed(kind).Path, func(string) string {
		name := names[0]
		names = names[1:]
		return url.PathEscape(name)
	})
}

// typeOfKind returns the type of a kind's resources, or nil.
func typeOfKind(kind string) reflect.Type { return kindNamed(kind).Type }
