package cli

import (
	"net/url"
	"regexp"
	"slices"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/fleetfile"
)

var pathParam = regexp.MustCompile(`\{\w+\}`)

// kindIndex returns the place of a kind in [fleetfile.Kinds], or -1.
func kindIndex(name string) int {
	return slices.IndexFunc(fleetfile.Kinds, func(k fsm.ResourceKind) bool { return k.Name == name })
}

// pathOf is where the API has a resource, given the parts of its name.
func pathOf(kind string, names ...string) string {
	return pathParam.ReplaceAllStringFunc(fleetfile.KindNamed(kind).Path, func(string) string {
		name := names[0]
		names = names[1:]
		return url.PathEscape(name)
	})
}
