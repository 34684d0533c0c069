package templateapi

import (
	"bytes"
	"encoding/json"
	"strconv"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
	"github.com/pacelinehq/paceline/httpapi/internal/jsonbody"
	"github.com/pacelinehq/paceline/monitoring/diagnosis"
	"github.com/pacelinehq/paceline/scaling/deploy"
)

// inheritTemplate returns the fields that an older client's template may keep: those of the version that
// it replaces, without the ones that belong to another type of check, another driver or another registry.
func inheritTemplate(c *api.Call, s *fsm.State, newest *fsm.Template, sent map[string]any) map[string]any {
	base := replacedVersion(c, s, newest, sent)
	row := jsonbody.ObjectOf(base)
	client.DropCheckFields(row, sent)

	image, _ := sent["image"].(string)
	if base.Driver == fsm.DriverDocker && image != base.Image {
		delete(row, "artifact")
		if !sameRegistry(base.Image, image) {
			delete(row, "registrySecret")
		}
	}

	if deploy.DriverOf(sent) != base.Driver {
		delete(row, "artifact")
		delete(row, "registrySecret")
		delete(row, "container")
		networking, _ := row["networking"].(map[string]any)
		delete(networking, "containerPort")
	}
	return row
}

// templateDependsOnRowAlone is false if the template has superseded versions to inherit from, of which it gains none
// without a new revision. It is also false for an image, whose tag is resolved on a strong state, and only once.
func templateDependsOnRowAlone(s *fsm.State, name string, description []byte) bool {
	return len(s.TemplateVersions.Keys(name+"/")) == 0 && !bytes.Contains(description, []byte(`"image"`))
}

// replacedVersion returns the version of which a sent template is the successor.
func replacedVersion(c *api.Call, s *fsm.State, newest *fsm.Template, sent map[string]any) *fsm.Template {
	number, _ := sent["version"].(json.Number)
	version, _ := strconv.Atoi(number.String()) // 0 if it has none

	// The deploy of 0.2.0 edits its group's version, and sends the ETag of the newest. Without
	// an ETag, an earlier number may come from a file that was saved long ago.
	_, hasTag := api.ParseTag(c.Request().Header.Get("If-Match"))
	if edited, err := s.TemplateAt(newest.Name, version); err == nil && (hasTag || version == newest.Version) {
		return edited
	}
	return unlessRolledBack(s, newest)
}

// unlessRolledBack returns a template's newest version. If every group that got it has returned to
// an earlier one, it returns the latest of those.
func unlessRolledBack(s *fsm.State, newest *fsm.Template) *fsm.Template {
	version := 0
	for _, g := range s.Groups.All() {
		if g.Template == newest.Name && (g.Version == newest.Version || diagnosis.WasRolledOut(s, g, newest)) {
			version = max(version, g.Version)
		}
	}

	if t, err := s.TemplateAt(newest.Name, version); err == nil {
		return t
	}
	return newest
}
