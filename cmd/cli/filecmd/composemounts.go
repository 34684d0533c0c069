package filecmd

import (
	"context"
	"encoding/json"
	"path/filepath"
	"slices"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
)

// MountEdits are the differences between the local files of a service and those that its version mounts.
type MountEdits struct {
	// Paths are the local files and directories that have been edited.
	Paths []string
	// Files are the mounts of the version, with the digests of the edited paths.
	Files []fsm.FileMount
	// Redefined are the paths in the container whose content differs for another reason than an edit, such as another source.
	Redefined []string

	// isRemounted is true if a mount may have had another local path.
	isRemounted bool
	artifacts   []localArtifact
}

// FindMountEdits compares a project's local files with the mounts that some groups have. It builds and changes nothing.
func FindMountEdits(
	ctx context.Context, out *output.Printer, c *client.Client, project *compose.Project, deployed map[string][]fsm.FileMount,
) (map[string]*MountEdits, error) {
	facts, err := new(fileFlags).factsOf(ctx, c, project)
	if err != nil {
		return nil, err
	}
	result, err := compose.Translate(project, facts)
	if err != nil {
		return nil, errCompose(err)
	}

	edits := map[string]*MountEdits{}
	for _, r := range result.Resources {
		if r.Kind != fsm.KindTemplate || len(deployed[r.Name]) == 0 {
			continue
		}

		local, err := mountsOf(r)
		if err != nil {
			return nil, err
		}
		edits[r.Name] = &MountEdits{Files: slices.Clone(deployed[r.Name]), isRemounted: slices.Contains(result.Remounted, r.Name)}
		for _, m := range local {
			if err := edits[r.Name].compare(ctx, out, project, result, m); err != nil {
				return nil, err
			}
		}
	}
	return edits, nil
}

// mountsOf returns the mounts of a translated template, which have the IDs of uploads in place of digests.
func mountsOf(template compose.Resource) (mounts []fsm.FileMount, err error) {
	raw, err := json.Marshal(template.Fields["files"])
	if err != nil {
		return nil, err
	}
	err = json.Unmarshal(raw, &mounts)
	return mounts, err
}

// compare records a translated mount if the version has other content at its path.
func (e *MountEdits) compare(ctx context.Context, out *output.Printer, project *compose.Project, result *compose.Result, local fsm.FileMount) error {
	k := slices.IndexFunc(e.Files, func(m fsm.FileMount) bool { return m.Path == local.Path })
	n := slices.IndexFunc(result.Uploads, func(u compose.Upload) bool { return u.ID == local.Artifact })
	if k < 0 || n < 0 { // a new mount needs an up, as under Docker Compose
		return nil
	}

	u := result.Uploads[n]
	made, err := hashFiles(ctx, out, project, u)
	switch {
	case err != nil:
		return ErrUpload(u, err)
	case made.digest == e.Files[k].Artifact:
		return nil
	case u.Path == "" || e.isRemounted || local.File != e.Files[k].File:
		e.Redefined = append(e.Redefined, local.Path)
		return nil
	}

	e.Files[k].Artifact = made.digest
	if slices.Contains(e.Paths, "./"+u.Path) {
		return nil
	}

	e.Paths = append(e.Paths, "./"+u.Path)
	e.artifacts = append(e.artifacts, made)
	return nil
}

// hashFiles hashes an upload that is not an image.
func hashFiles(ctx context.Context, out *output.Printer, project *compose.Project, u compose.Upload) (localArtifact, error) {
	if u.Path == "" {
		return hashContent(u.Name, u.Content)
	}

	source := upload.Source{Path: filepath.Join(project.Dir, filepath.FromSlash(u.Path)), Private: project.PrivateFiles()}
	return hashPath(ctx, out, source, true, hashPacked)
}

// Upload uploads the edited paths.
func (e *MountEdits) Upload(ctx context.Context, out *output.Printer, c *client.Client) error {
	return uploadArtifacts(ctx, out, c, e.artifacts)
}
