package api

import (
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// labelParam is the filter of every labelled route. It is never changed.
var labelParam = Param{Name: "label", Kind: "string", Repeated: true,
	Doc: "Only items with this label, as KEY=VALUE or just KEY. If repeated, all must match."}

// checkLabelFilter refuses a filter without a key, as an unset variable leaves it, and KEY!=VALUE, which would match nothing.
func (q Query) checkLabelFilter() error {
	for _, filter := range q[labelParam.Name] {
		key, _, hasValue := strings.Cut(filter, "=")
		if key == "" || (hasValue && strings.HasSuffix(key, "!")) {
			return InvalidField("query", "", labelParam.Name, "must be KEY=VALUE or KEY")
		}
	}
	return nil
}

// hasWantedLabels reports whether an item of a list passes the request's label filter.
func (q Query) hasWantedLabels(item any) bool {
	for _, filter := range q[labelParam.Name] {
		key, want, needsValue := strings.Cut(filter, "=")
		value, has := labelsOf(item)[key]
		if !has || (needsValue && value != want) {
			return false
		}
	}
	return true
}

func labelsOf(item any) map[string]string {
	switch item := item.(type) {
	case *client.GroupItem:
		return item.Labels
	case *client.TemplateView:
		return item.Labels
	case *client.Pool:
		return item.Labels
	case *fsm.Node:
		return item.Labels
	}
	return nil
}
