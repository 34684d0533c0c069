package httpapi

import (
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// planDeploy drafts a deploy as deployGroup does, and applies it to a copy of the state.
func planDeploy(c *call) error {
	var body struct {
		deployBody
		Upload *fsm.Artifact `json:"upload"`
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
	if body.Upload != nil {
		if !fsm.ValidDigest(body.Upload.Digest) {
			return invalidField("body", "", "upload.digest", "must be the digest of an artifact")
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

	template := &plan.Items[0]
	template.Consequences = append(template.Consequences, d.notes...)
	c.inspectPlannedImages(plan)
	return c.json(http.StatusOK, plan)
}
