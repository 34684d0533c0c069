package httpapi

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/text/spell"
)

// fieldSynonyms lists, for a field, what other systems and the CLI's flags call it, as [plainWord] writes that.
var fieldSynonyms = map[string][]string{
	"stickiness":   {"session", "sticky", "stickysession", "affinity", "sessionaffinity"},
	"balancer":     {"loadbalancer", "loadbalancing", "algorithm"},
	"hosts":        {"domain"},
	"desired":      {"replica", "count", "size", "instance"},
	"zones":        {"availabilityzone"},
	"template":     {"launchtemplate", "instancetemplate"},
	"command":      {"cmd", "entrypoint"},
	"environment":  {"variable"},
	"healthCheck":  {"check"},
	"trafficCheck": {"readinessprobe", "readinesscheck"},
	"memoryMiB":    {"memory"},
	"shards":       {"partition", "shardcount", "numshard"},
	"replicas":     {"replicationfactor"},
	"owners":       {"group"},
}

// guessField returns the field that an unknown one of a struct was probably meant to be, or "": the same under
// another name, the same in a section of the struct, such as resources.cpu, or one with a similar spelling.
func guessField(t reflect.Type, name string) string {
	s, word := shapeOf(t), plainWord(name)
	return cmp.Or(s.fieldCalled(word), nestedField(t, word), spell.Nearest(name, s.names))
}

// fieldCalled returns the field of which a plain word is a form or a synonym, or "".
func (s *shape) fieldCalled(word string) string {
	for _, name := range s.names {
		if word == plainWord(name) || slices.Contains(fieldSynonyms[name], word) {
			return name
		}
	}
	return ""
}

// nestedField looks for a plain word in the sections of a struct, and names all that have it.
func nestedField(t reflect.Type, word string) string {
	s := shapeOf(t)

	var found []string
	for n, name := range s.names {
		section := t.FieldByIndex(s.index[n]).Type
		if section.Kind() == reflect.Pointer {
			section = section.Elem()
		}

		field := shapeOf(section).fieldCalled(word)
		if field != "" && !slices.Contains(notes[t.Name()].readOnly, name) {
			found = append(found, name+"."+field)
		}
	}
	return strings.Join(found, " or ")
}
