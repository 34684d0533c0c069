package jsonbody

import (
	"cmp"
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/internal/text/spell"
)

// fieldSynonyms lists, for a field, what other systems and the CLI's flags call it, as [PlainWord] writes that.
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
	s, word := ShapeOf(t), PlainWord(name)
	return cmp.Or(s.fieldCalled(word), nestedField(t, word), spell.Nearest(name, s.Names))
}

// fieldCalled returns the field of which a plain word is a form or a synonym, or "".
func (s *Shape) fieldCalled(word string) string {
	for _, name := range s.Names {
		if word == PlainWord(name) || slices.Contains(fieldSynonyms[name], word) {
			return name
		}
	}
	return ""
}

// nestedField looks for a plain word in the sections of a struct, and names all that have it.
func nestedField(t reflect.Type, word string) string {
	s := ShapeOf(t)

	var found []string
	for n, name := range s.Names {
		section := t.FieldByIndex(s.Index[n]).Type
		if section.Kind() == reflect.Pointer {
			section = section.Elem()
		}

		field := ShapeOf(section).fieldCalled(word)
		if field != "" && !slices.Contains(Notes[t.Name()].ReadOnly, name) {
			found = append(found, name+"."+field)
		}
	}
	return strings.Join(found, " or ")
}

var withoutSeparators = strings.NewReplacer("-", "", "_", "")

// PlainWord removes capitals, separators and the s of a plural.
func PlainWord(word string) string {
	word = withoutSeparators.Replace(strings.ToLower(word))
	if strings.HasSuffix(word, "ss") {
		return word
	}
	return strings.TrimSuffix(word, "s")
}
