package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// Kind is the API of one kind of resource.
type Kind struct {
	Name   string
	Routes func() []*Route
	// Add reads a description as the PUT of its resource does, and adds the write to a batch; nil unless files describe the kind.
	Add func(b *Batch, c *Call, d client.Description) error
	// Events returns the events of a changed row; nil for those of [ServedKind.PlainEvents].
	Events func(fsm.Change) []client.Event
}

// ServedKind is a kind of resource with its part of the API.
type ServedKind struct {
	fsm.ResourceKind
	API Kind
	// reader is the least role that reads the kind, and so its events.
	reader Access
}

// Kinds holds the kinds that a server offers. Through it, apply, export and events reach every topic.
type Kinds []*ServedKind

// JoinKinds pairs each of [fsm.ResourceKinds] with its API. A kind without one is left out, and so is unknown.
func JoinKinds(apis ...Kind) (list Kinds) {
	for _, k := range fsm.ResourceKinds() {
		at := slices.IndexFunc(apis, func(api Kind) bool { return api.Name == k.Name })
		if at < 0 {
			continue
		}

		served := &ServedKind{ResourceKind: k, API: apis[at], reader: Admin}
		for _, r := range served.API.Routes() {
			if r.Method == http.MethodGet && hasLevel(served.reader, r.Access) {
				served.reader = r.Access
			}
		}
		list = append(list, served)
	}
	return list
}

// find returns the first kind that matches, or nil.
func (kinds Kinds) find(matches func(*ServedKind) bool) *ServedKind {
	at := slices.IndexFunc(kinds, matches)
	if at < 0 {
		return nil
	}
	return kinds[at]
}

// OfTable returns the kind whose rows are in a table, or nil.
func (kinds Kinds) OfTable(table string) *ServedKind {
	return kinds.find(func(k *ServedKind) bool { return k.Table == table })
}

// Described returns a kind that files describe.
func (kinds Kinds) Described(name string) (*ServedKind, error) {
	var known []string
	for _, k := range kinds {
		if k.Level == 0 {
			continue
		}
		if k.Name == name {
			return k, nil
		}
		known = append(known, k.Name)
	}

	last := len(known) - 1
	return nil, fsm.Errorf(fsm.Invalid, "kind", name[:min(len(name), maxShownKind)], "must be %s or %s", strings.Join(known[:last], ", "), known[last])
}

// maxShownKind bounds what an error quotes of an unknown kind.
const maxShownKind = 64

// Routes returns the routes of all kinds.
func (kinds Kinds) Routes() (list []*Route) {
	for _, k := range kinds {
		list = append(list, k.API.Routes()...)
	}
	return list
}

// PathParams returns the parameters of the kind's path for a resource's name.
func (k *ServedKind) PathParams(name string) map[string]string {
	params := map[string]string{}
	names := PathParams(k.Path)
	for _, param := range names[:max(len(names)-1, 0)] {
		params[param], name, _ = strings.Cut(name, "/")
	}
	if len(names) > 0 {
		params[names[len(names)-1]] = name
	}
	return params
}

// MaySee reports whether the caller may read what an event is about.
func (kinds Kinds) MaySee(c *Call, e *client.Event) bool {
	name, _, _ := strings.Cut(e.Type, ".")
	k := kinds.find(func(k *ServedKind) bool { return k.Name == name })
	return k == nil || k.reader == Viewer || c.HasRole(k.reader)
}
