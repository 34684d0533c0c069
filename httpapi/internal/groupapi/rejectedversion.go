package groupapi

import (
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// FollowsTemplate reports whether the description of a group names no version, and so asks for the template's current one.
func FollowsTemplate(description []byte) bool {
	var g struct {
		Version int `json:"version"`
	}
	return json.Unmarshal(description, &g) == nil && g.Version == 0
}

// rejectedVersion returns the current version of a template if a group has rolled it back, and otherwise nil.
func rejectedVersion(s *fsm.State, group, template string) *fsm.Template {
	t, exists := s.Templates.Get(template)
	if !exists || s.RejectedBy(group, t) == nil {
		return nil
	}
	return t
}

// keepRunningVersion is the guard of groups. If a write without a version would bring back one that was rolled back,
// a PUT keeps the running version. A PATCH that drops the version asks for a change, so it is refused.
func keepRunningVersion(c *api.Call, s *fsm.State, cmd fsm.Command) (guarded fsm.Command, warning string, err error) {
	put := cmd.(fsm.PutGroup)
	running, exists := s.Groups.Get(put.Group.Name)
	if !exists || running.Deleting {
		return cmd, "", nil
	}
	rejected := rejectedVersion(s, running.Name, put.Group.Template)
	if rejected == nil || (rejected.Name == running.Template && rejected.Version == running.Version) {
		return cmd, "", nil
	}

	if c.Route.Method != http.MethodPut || rejected.Name != running.Template {
		return nil, "", fsm.Errorf(fsm.Conflict, "group", running.Name, "would get %s v%d, which was rolled back", rejected.Name, rejected.Version).
			WithHint("fix the template, or name a version: \"version\": %d tries it again, and so does --version %d", rejected.Version, rejected.Version)
	}

	put.Group.Version = running.Version
	warning = fmt.Sprintf("group %s stays on version %d, because version %d was rolled back; to try that again, name it",
		running.Name, running.Version, rejected.Version)
	return put, warning, nil
}
