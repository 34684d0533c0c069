package main

import (
	"cmp"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// exempt is the one change that is allowed: each feature level raises this constant.
const exempt = "fsm: NewestLevel: value changed "

// compare returns the incompatible changes, sorted.
//
// They are those of apidiff, which does not follow an alias into another package: it reports
// every use of a type that has moved there, and no change within that type. compare does the reverse.
func compare(before, after tree) []string {
	var changes []string
	for path, old := range before {
		messages := []string{"package removed"}
		if current := after[path]; current != nil {
			messages = after.changesOf(old, current)
		}
		for _, m := range messages {
			changes = append(changes, strings.ReplaceAll(path+": "+m, module, ""))
		}
	}

	changes = slices.DeleteFunc(changes, func(c string) bool { return strings.HasPrefix(c, exempt) })
	slices.Sort(changes)
	return slices.Compact(changes)
}

// changesOf compares two versions of a package, and the types that it has from other packages.
func (t tree) changesOf(old, current *types.Package) []string {
	messages := t.incompatible(old, current)
	for _, name := range old.Scope().Names() {
		from, to := definition(old, name), definition(current, name)
		if from == nil || to == nil || !from.Exported() || !strings.HasPrefix(to.Pkg().Path(), module) {
			continue
		}
		if from.Pkg() == old && to.Pkg() == current {
			continue
		}

		messages = slices.DeleteFunc(messages, func(m string) bool { return strings.HasPrefix(m, name+": changed from ") })
		// apidiff pairs types by name. If the name is taken, this does nothing.
		to.Pkg().Scope().Insert(types.NewTypeName(0, to.Pkg(), from.Name(), to.Type()))
		about := regexp.MustCompile(`^(\(\*)?` + from.Name() + `\b`)
		for _, m := range t.incompatible(from.Pkg(), to.Pkg()) {
			if about.MatchString(m) {
				messages = append(messages, m)
			}
		}
	}
	return messages
}

// definition returns the declaration of the type that a name of a package stands for, or nil.
func definition(p *types.Package, name string) *types.TypeName {
	o, ok := p.Scope().Lookup(name).(*types.TypeName)
	if !ok {
		return nil
	}
	named, ok := types.Unalias(o.Type()).(*types.Named)
	if !ok || named.Obj().Pkg() == nil {
		return nil
	}
	return named.Obj()
}

var changedType = regexp.MustCompile(`: changed from (.*) to (.*)$`)

// movedPackages has the former and the present path of each internal package whose types a release's public names use.
// No program can spell such a path, so the types are still the same.
var movedPackages = strings.NewReplacer(
	module+"internal/keystate/alarms.", module+"internal/durablekeys/scheduler.",
	module+"internal/durablekeys/alarms.", module+"internal/durablekeys/scheduler.",
	module+"internal/keystate", module+"internal/durablekeys",
	module+"internal/instance/shardload.", module+"internal/ownership/shardload.",
	module+"internal/instance/shardtrial.", module+"internal/ownership/shardtrial.",
	module+"internal/node/oldproxy.", module+"internal/shared/oldproxy.",
	module+"internal/node/safeguard.", module+"internal/shared/safeguard.",
)

// incompatible returns apidiff's messages, without those whose two types are the same today.
func (t tree) incompatible(old, current *types.Package) []string {
	var messages []string
	for _, c := range apidiff.Changes(old, current).Changes {
		m := changedType.FindStringSubmatch(c.Message)
		same := m != nil && t.resolve(movedPackages.Replace(m[1]), old.Path()) == t.resolve(m[2], current.Path())
		if !c.Compatible && !same {
			messages = append(messages, c.Message)
		}
	}
	return messages
}

var typeName = regexp.MustCompile(`(?:([\w./-]+)\.)?\b([A-Z]\w*)`)

// resolve replaces each name in the text of a type by that of its definition in this tree.
// Names without a package are those of the package at path.
func (t tree) resolve(text, path string) string {
	return typeName.ReplaceAllStringFunc(text, func(name string) string {
		m := typeName.FindStringSubmatch(name)
		owner := cmp.Or(strings.TrimLeft(m[1], "."), path) // the dots of a variadic parameter
		dots := m[0][:len(m[0])-len(strings.TrimLeft(m[0], "."))]
		if p := t[owner]; p != nil {
			if d := definition(p, m[2]); d != nil {
				return dots + d.Pkg().Path() + "." + d.Name()
			}
		}
		return dots + owner + "." + m[2]
	})
}
