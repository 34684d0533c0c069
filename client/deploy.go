package client

import (
	"context"
	"net/http"

	"github.com/pacelinehq/paceline/fsm"
)

// DeployRequest is what a deploy changes. Fields that it omits keep their values, and null removes one.
type DeployRequest struct {
	// Template is a JSON merge patch of the template version that the group runs. A new artifact or image replaces
	// the old program.
	Template map[string]any `json:"template,omitempty"`
	// Group is a JSON merge patch of the group, without template and version. A new group has one instance by
	// default, and minSize raises a lower maxSize that is omitted.
	Group map[string]any `json:"group,omitempty"`
}

// DeployPlanRequest asks what a deploy would change.
type DeployPlanRequest struct {
	// Template is as in a deploy.
	Template map[string]any `json:"template,omitempty"`
	// Group is as in a deploy.
	Group map[string]any `json:"group,omitempty"`
	// Upload is an artifact that the plan assumes to exist. Only its digest, executables and image are read.
	Upload *fsm.Artifact `json:"upload,omitempty"`
	// MountedUploads are the digests of further artifacts that the plan assumes to exist: the files that it mounts.
	MountedUploads []string `json:"mountedUploads,omitempty"`
}

// Deployment is the result of a deploy.
type Deployment struct {
	// Group is the group after the deploy.
	Group fsm.Group `json:"group"`
	// Rollout is the rollout to follow: the one that the deploy has started, or else the one in progress. It is
	// omitted if the group already runs the version.
	Rollout *fsm.Rollout `json:"rollout,omitempty"`
	// Started is true if the deploy has started the rollout.
	Started bool `json:"started,omitempty"`
	// BaseVersion is the template version that the patch was merged into. It is omitted for a new template and,
	// like changes and notes, in the response to a retried request.
	BaseVersion int `json:"baseVersion,omitempty"`
	// Changes are the changed settings of an existing group. The rollout lists those of the template.
	Changes []fsm.Difference `json:"changes,omitempty"`
	// Notes are remarks for the user, such as on a setting that was removed.
	Notes []string `json:"notes,omitempty"`
	// Image is set for a group of containers. An archive, and an image that no node has pulled, is not known yet.
	Image *ImageReport `json:"image,omitempty"`
}

// Deploy writes a group and the next version of its template atomically, creating both if needed, and returns
// without waiting for the rollout. It accepts [WithReason], [ScaleOn], [WithChangeVolumes], [WithAdoptData], and
// [IfRevision] or [IfAbsent] for the group.
func (c *Client) Deploy(ctx context.Context, group string, req DeployRequest, opts ...Option) (*Deployment, error) {
	return c.exchange[Deployment](ctx, http.MethodPost, path("groups", group, "deploy"), req, opts)
}

// PlanDeploy returns what [Client.Deploy] would change, and changes nothing. It accepts [ScaleOn], [WithChangeVolumes]
// and [WithAdoptData]. Package artifact has Describe, which makes the request's Upload of a local path.
func (c *Client) PlanDeploy(ctx context.Context, group string, req DeployPlanRequest, opts ...Option) (*fsm.Plan, error) {
	return c.exchange[fsm.Plan](ctx, http.MethodPost, path("groups", group, "deploy", "plan"), req, opts)
}
