package api

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
)

// ChangedRow returns the new row of a change, or the old one if it was removed.
func ChangedRow(c fsm.Change) any {
	if !c.Removed() {
		return c.New()
	}
	return c.Old()
}

// Because returns ": " and a reason, or "" without a reason.
func Because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// AccessEvent returns the event for a change of a token, an invitation or a secret. Only the audit trail names who made it.
func AccessEvent(c fsm.Change, noun, name, changed, removed string) client.Event {
	step := changed
	switch {
	case c.Removed():
		step = removed
	case c.Created():
		step = "created"
	}
	return client.Event{Type: noun + "." + step, Message: fmt.Sprintf("%s %s was %s", noun, name, step)}
}

// OneEvent adapts a function that derives at most one event from a changed row.
func OneEvent[T any](derive func(fsm.Change, *T) (client.Event, bool)) func(fsm.Change) []client.Event {
	return func(c fsm.Change) []client.Event {
		if e, isNews := derive(c, ChangedRow(c).(*T)); isNews {
			return []client.Event{e}
		}
		return nil
	}
}

// PlainEvents reports that a resource was created, updated or deleted. It has no field but the name.
func (k *ServedKind) PlainEvents(c fsm.Change) []client.Event {
	settings := func(row any) map[string]any {
		fields := jsonbody.ObjectOf(row)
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
	return []client.Event{{Type: k.API.Name + "." + step, Group: k.PathParams(c.Key)["group"], Name: c.Key, Message: noun + " " + c.Key + " was " + step}}
}
