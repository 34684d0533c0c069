package fsm

import (
	"cmp"
	_ "embed"
	"reflect"
	"strconv"
	"strings"

	"github.com/pacelinehq/paceline/fsm/frozen"
)

//go:embed levels.txt
var levelsText string

// levels has the entries of levels.txt by kind and name, such as "field Group.update".
var levels = parseLevels(levelsText)

// levelEntry is one line of levels.txt, whose head explains the format.
type levelEntry struct {
	level   int
	ungated bool
}

// parseLevels panics on a malformed line: the list is part of the program.
func parseLevels(text string) map[string]levelEntry {
	entries := map[string]levelEntry{}
	for line := range strings.Lines(text) {
		content, reason, _ := strings.Cut(line, "#")
		words := strings.Fields(content)
		if len(words) == 0 {
			continue
		}

		ungated := len(words) == 4 && words[3] == "ungated" && strings.TrimSpace(reason) != ""
		if len(words) != 3 && !ungated {
			panic(frozen.Sprintf("fsm: levels.txt: %q is not KIND NAME LEVEL [ungated # REASON]", line))
		}

		name := words[0] + " " + words[1]
		level, err := strconv.Atoi(words[2])
		if _, twice := entries[name]; err != nil || twice {
			panic(frozen.Sprintf("fsm: levels.txt: %q has no valid level, or is listed twice", line))
		}
		entries[name] = levelEntry{level: level, ungated: ungated}
	}
	return entries
}

// fieldEntryName returns the name of a struct's field in levels.txt, and whether the field is encoded.
func fieldEntryName(owner reflect.Type, field reflect.StructField) (name string, encoded bool) {
	tag, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	if tag == "-" || (!field.IsExported() && !field.Anonymous) {
		return "", false
	}
	return strings.TrimPrefix(owner.String(), "fsm.") + "." + cmp.Or(tag, field.Name), true
}

// LevelOf returns the feature level of an entry of levels.txt, such as "field Group.priority", or 0 if there is none.
func LevelOf(entry string) int { return levels[entry].level }
