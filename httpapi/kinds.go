package httpapi

import (
	"net/http"
	"reflect"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// kindAPIs has a row for each of [fsm.ResourceKinds].
var kindAPIs = []kindAPI{
	templateAPI,
	groupAPI,
	policyAPI,
	cronAPI,
	keyspaceAPI,
	notifierAPI,
	poolAPI,
	backupScheduleAPI,
	acmeAPI,
	secretAPI,
	volumeAPI,
}

// kindAPI is what the API adds to a kind of resource.
type kindAPI struct {
	name   string
	routes func() []*route
	// add reads a description as the PUT of its resource does, and adds the write to a batch; nil unless files describe the kind.
	add func(b *batch, c *call, d client.Description) error
	// events returns the events of a changed row; nil for those of [servedKind.plainEvents].
	events func(fsm.Change) []client.Event
	// plainNoun repeats the name if events is nil. The compatibility test reads the types of events from the source,
	// and would credit every kind with the plain ones if they were made of name.
	plainNoun string
}

// servedKind is a kind of resource with its part of the API.
type servedKind struct {
	fsm.ResourceKind
	kindAPI
	// reader is the least role that reads the kind, and so its events.
	reader Access
}

// servedKinds lacks the kinds that have no kindAPI, so that they are unknown.
var servedKinds = joinKinds()

func joinKinds() (list []*servedKind) {
	for _, k := range fsm.ResourceKinds() {
		at := slices.IndexFunc(kindAPIs, func(api kindAPI) bool { return api.name == k.Name })
		if at < 0 {
			continue
		}

		served := &servedKind{ResourceKind: k, kindAPI: kindAPIs[at], reader: Admin}
		for _, r := range served.routes() {
			if r.method == http.MethodGet && served.reader.allows(r.access) {
				served.reader = r.access
			}
		}
		list = append(list, served)
	}
	return list
}

// findKind returns the first kind that matches, or nil.
func findKind(matches func(*servedKind) bool) *servedKind {
	at := slices.IndexFunc(servedKinds, matches)
	if at < 0 {
		return nil
	}
	return servedKinds[at]
}

func kindOfTable(table string) *servedKind {
	return findKind(func(k *servedKind) bool { return k.Table == table })
}

// describedKind returns a kind that files describe.
func describedKind(name string) (*servedKind, error) {
	var known []string
	for _, k := range servedKinds {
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

// kindRoutes returns the routes of all kinds.
func kindRoutes() (list []*route) {
	for _, k := range servedKinds {
		list = append(list, k.routes()...)
	}
	return list
}

// params returns the parameters of the kind's path for a resource's name.
func (k *servedKind) params(name string) map[string]string {
	params := map[string]string{}
	names := pathParams(k.Path)
	for _, param := range names[:max(len(names)-1, 0)] {
		params[param], name, _ = strings.Cut(name, "/")
	}
	if len(names) > 0 {
		params[names[len(names)-1]] = name
	}
	return params
}

// oneEvent adapts a function that derives at most one event from a changed row.
func oneEvent[T any](derive func(fsm.Change, *T) (client.Event, bool)) func(fsm.Change) []client.Event {
	return func(c fsm.Change) []client.Event {
		if e, isNews := derive(c, either(c).(*T)); isNews {
			return []client.Event{e}
		}
		return nil
	}
}

// plainEvents reports that a resource was created, updated or deleted. It has no field but the name.
func (k *servedKind) plainEvents(c fsm.Change) []client.Event {
	settings := func(row any) map[string]any {
		fields := objectOf(row)
		for _, name := range k.Status {
			delete(fields, name)
		}
		return fields
	}

	step := "updated"
	switch {
	case c.Removed():
		step = "deleted"
	case c.Created():
		step = "created"
	case reflect.DeepEqual(settings(c.Old()), settings(c.New())):
		return nil
	}

	noun := strings.ReplaceAll(k.Name, "-", " ")
	return []client.Event{{Type: k.plainNoun + "." + step, Group: k.params(c.Key)["group"], Name: c.Key, Message: noun + " " + c.Key + " was " + step}}
}

// maySee reports whether the caller may read what an event is about.
func (c *call) maySee(e *client.Event) bool {
	name, _, _ := strings.Cut(e.Type, ".")
	k := findKind(func(k *servedKind) bool { return k.Name == name })
	return k == nil || k.reader == Viewer || Access(c.caller.Role).allows(k.reader)
}

// withStatusFields completes the notes: the status of a kind is read-only, and a kind requires only what its note says.
func withStatusFields(notes map[string]note) map[string]note {
	for _, k := range fsm.ResourceKinds() {
		if k.Level == 0 {
			continue
		}

		n := notes[k.Type.Name()]
		n.readOnly = append(n.readOnly, k.Status...)
		n.required = append([]string{}, n.required...)
		notes[k.Type.Name()] = n
	}
	return notes
}
