package httpapi

import (
	"net/http"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/fsm"
)

// planDeploy drafts a deploy as deployGroup does, and applies it to a copy of the state.
func planDeploy(c *call) error {
	var body struct {
		deployBody
		Upload         *fsm.Artifact `json:"upload"`
		MountedUploads []string      `json:"mountedUploads"`
	}
	if err := c.body(&body, nil); err != nil {
		return err
	}
	patches, err := body.patches()
	if err != nil {
		return err
	}

	s, err := c.deployState()
	if err != nil {
		return err
	}
	if len(body.MountedUploads) > 0 {
		isInvalid := func(digest string) bool { return !fsm.ValidDigest(digest) }
		if len(body.MountedUploads) > fsm.MaxFileMounts || slices.ContainsFunc(body.MountedUploads, isInvalid) {
			return invalidField("body", "", "mountedUploads", "must be the digests of the artifacts that the template mounts")
		}
		if s, err = s.AssumingUploads(c.caller.Actor(), body.MountedUploads); err != nil {
			return err
		}
	}
	if body.Upload != nil {
		if !fsm.ValidDigest(body.Upload.Digest) {
			return invalidField("body", "", "upload.digest", "must be the digest of an artifact")
		}
		if err := s.AdmitArtifact(c.caller.Actor(), body.Upload.Digest, min(max(body.Upload.Size, 1), fsm.MaxArtifact)); err != nil {
			return err
		}
		s, err = s.AssumingUpload(c.caller.Actor(), *body.Upload)
		if err != nil {
			return err
		}
	}

	d, err := c.draftDeploy(s, patches, nil)
	if err != nil {
		return err
	}
	if err := s.CheckLevel(d.command); err != nil {
		return err
	}
	plan, err := d.command.Preview(s, c.caller.Actor())
	if err != nil {
		return err
	}

	template, group := &plan.Items[0], &plan.Items[1]
	template.Consequences = append(template.Consequences, d.notes...)

	// It launches instances although no setting changes, which programs must be able to see.
	isResumption := func(text string) bool { return strings.HasPrefix(text, "resumes rollout") }
	if slices.ContainsFunc(group.Consequences, isResumption) {
		group.Result = fsm.PlanChanged
	}

	c.inspectPlannedImages(plan)
	c.noteUnlaunchable(plan)
	return c.json(http.StatusOK, plan)
}
