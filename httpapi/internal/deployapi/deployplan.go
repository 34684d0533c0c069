package deployapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/httpapi/internal/api"
)

// planDeploy drafts a deploy as deployGroup does, and applies it to a copy of the state.
func (h *Handlers) planDeploy(c *api.Call) error {
	var body struct {
		deployBody
		Upload         *fsm.Artifact `json:"upload"`
		MountedUploads []string      `json:"mountedUploads"`
	}
	if err := c.Body(&body, nil); err != nil {
		return err
	}
	patches, err := body.patches()
	if err != nil {
		return err
	}

	s, err := c.StrongState()
	if err != nil {
		return err
	}
	if len(body.MountedUploads) > 0 {
		isInvalid := func(digest string) bool { return !fsm.ValidDigest(digest) }
		if len(body.MountedUploads) > fsm.MaxFileMounts || slices.ContainsFunc(body.MountedUploads, isInvalid) {
			return api.InvalidField("body", "", "mountedUploads", "must be the digests of the artifacts that the template mounts")
		}
		if s, err = s.AssumingUploads(c.Caller.Actor(), body.MountedUploads); err != nil {
			return err
		}
	}
	if body.Upload != nil {
		if !fsm.ValidDigest(body.Upload.Digest) {
			return api.InvalidField("body", "", "upload.digest", "must be the digest of an artifact")
		}
		if err := s.AdmitArtifact(c.Caller.Actor(), body.Upload.Digest, min(max(body.Upload.Size, 1), fsm.MaxArtifact)); err != nil {
			return err
		}
		s, err = s.AssumingUpload(c.Caller.Actor(), *body.Upload)
		if err != nil {
			return err
		}
	}

	d, err := h.draftDeploy(c, s, patches, nil)
	if err != nil {
		return err
	}
	if err := s.CheckLevel(d.command); err != nil {
		return err
	}
	plan, err := d.preview(c, s)
	if err != nil {
		return err
	}

	template, group := &plan.Items[0], &plan.Items[1]
	template.Consequences = append(template.Consequences, d.notes...)
	group.Consequences = append(group.Consequences, GroupNotes(s, group)...)

	// It launches instances although no setting changes, which programs must be able to see.
	if slices.ContainsFunc(group.Consequences, isResumption) {
		group.Result = fsm.PlanChanged
	}

	h.deps.InspectPlannedImages(c, plan)
	NoteAddedVolumes(group, d.addedVolumes)
	NoteUnlaunchable(c, plan)
	return c.JSON(http.StatusOK, plan)
}

func isResumption(consequence string) bool { return strings.HasPrefix(consequence, "resumes rollout") }
