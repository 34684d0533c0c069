package main

import (
	"go/types"
	"slices"
	"strings"
)

// added returns the exported names that only the later tree has, sorted, such as "fsm: Group.Set".
func added(before, after tree) []string {
	old := before.names()
	return slices.DeleteFunc(after.names(), func(name string) bool {
		_, found := slices.BinarySearch(old, name)
		return found
	})
}

// names returns every exported name of a tree, sorted.
func (t tree) names() []string {
	var names []string
	for path, p := range t {
		for _, name := range p.Scope().Names() {
			object := p.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}

			qualified := strings.TrimPrefix(path, module) + ": " + name
			names = append(names, qualified)
			if _, isType := object.(*types.TypeName); isType {
				for _, member := range t.members(object.Type()) {
					names = append(names, qualified+"."+member)
				}
			}
		}
	}

	slices.Sort(names)
	return slices.Compact(names)
}

// members returns the exported fields and methods of a type. That includes those which it has from a
// hidden type, by an alias or by embedding. An embedded public type lists its own.
func (t tree) members(typ types.Type) []string {
	var names []string
	for _, member := range t.hiddenAndOwn(typ, map[*types.Named]bool{}) {
		if member.Exported() && isOurs(member.Pkg()) {
			names = append(names, member.Name())
		}
	}
	return names
}

// hiddenAndOwn returns the fields and methods of a type, and of the hidden types that it embeds.
func (t tree) hiddenAndOwn(typ types.Type, seen map[*types.Named]bool) (members []types.Object) {
	if named := namedOf(typ); named != nil {
		if seen[named] {
			return nil
		}
		seen[named] = true
		typ = named
		for method := range named.Methods() {
			members = append(members, method)
		}
	}

	switch underlying := typ.Underlying().(type) {
	case *types.Interface:
		for method := range underlying.Methods() {
			members = append(members, method)
		}
	case *types.Struct:
		for field := range underlying.Fields() {
			members = append(members, field)
			if field.Embedded() && t.isHidden(field.Type()) {
				members = append(members, t.hiddenAndOwn(field.Type(), seen)...)
			}
		}
	}
	return members
}

// isHidden reports whether a named type is unexported, or outside the public packages.
func (t tree) isHidden(typ types.Type) bool {
	named := namedOf(typ)
	return named != nil && isOurs(named.Obj().Pkg()) && (!named.Obj().Exported() || t[named.Obj().Pkg().Path()] == nil)
}

// namedOf returns the named type that a type is or points to, or nil.
func namedOf(typ types.Type) *types.Named {
	if pointer, isPointer := types.Unalias(typ).(*types.Pointer); isPointer {
		typ = pointer.Elem()
	}
	named, _ := types.Unalias(typ).(*types.Named)
	return named
}

func isOurs(p *types.Package) bool { return p != nil && strings.HasPrefix(p.Path(), module) }
