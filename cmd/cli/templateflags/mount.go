package templateflags

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/fsm"
)

// fileFields are the flags of the files that a template mounts.
func fileFields(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().StringArray("mount", nil, "upload a file or directory, and mount it read-only in the container: SOURCE:PATH (repeatable; other mounts stay)")
	cmd.Flags().StringArray("unmount", nil, "stop mounting the file or directory at this path (repeatable)")

	for _, flag := range []string{"mount", "unmount"} {
		f.Tie(cmd, flag, "files", func(c *cobra.Command) (any, error) {
			_, err := readLocalMounts(c)
			return []fsm.FileMount{}, err // MergeFiles fills the list
		})
	}
}

// ChangesFiles reports whether --mount or --unmount is given.
func ChangesFiles(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("mount") || cmd.Flags().Changed("unmount")
}

// localMount is one --mount.
type localMount struct {
	source upload.Source
	path   string
}

// readLocalMounts parses the values of --mount.
func readLocalMounts(cmd *cobra.Command) (mounts []localMount, _ error) {
	list, _ := cmd.Flags().GetStringArray("mount")
	for _, text := range list {
		spec := strings.TrimSuffix(text, ":ro")
		at := strings.LastIndex(spec, ":/")
		if at <= 0 || strings.Contains(spec[at+1:], ":") {
			return nil, exit.Usagef("--mount must be SOURCE:PATH, such as ./nginx.conf:/etc/nginx/nginx.conf, not %q", text).
				WithHint("a mount is always read-only; for what the program writes, use --volume")
		}

		m := localMount{source: upload.Source{Path: spec[:at], Private: EnvFiles(cmd)}, path: path.Clean(spec[at+1:])}
		if slices.ContainsFunc(mounts, func(o localMount) bool { return o.path == m.path }) {
			return nil, fmt.Errorf("--mount names %s twice", m.path)
		}
		mounts = append(mounts, m)
	}
	return mounts, nil
}

// MergeFiles merges --mount and --unmount into the files of base, which is empty for a new template. It uploads the
// sources, unless c is nil, and returns their digests.
func MergeFiles(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, base *fsm.Template, patch spec.Document) (digests []string, _ error) {
	added, err := readLocalMounts(cmd)
	if err != nil {
		return nil, err
	}

	files := removeNamed(out, cmd, "unmount", base.Files, isMountedAt, "note: no file or directory is mounted at %s")

	// A path that is named again keeps its place, so that repeating a command makes no new version.
	for _, local := range added {
		m, err := uploadMount(ctx, out, c, local)
		if err != nil {
			return nil, err
		}
		digests = append(digests, m.Artifact)

		if k := slices.IndexFunc(files, isMountedAt(m.Path)); k >= 0 {
			files[k] = m
		} else {
			files = append(files, m)
		}
	}

	patch["files"] = files
	if len(files) == 0 {
		patch["files"] = nil
	}
	return digests, nil
}

func isMountedAt(at string) func(fsm.FileMount) bool {
	return func(m fsm.FileMount) bool { return m.Path == path.Clean(at) }
}

// uploadMount uploads the source of one --mount, and returns the template's entry for it. If c is nil, it only computes the digest.
func uploadMount(ctx context.Context, out *output.Printer, c *client.Client, local localMount) (m fsm.FileMount, err error) {
	pack, file, err := upload.PackMount(ctx, out, local.source)
	if err != nil {
		return m, err
	}

	m = fsm.FileMount{Path: local.path, File: file}
	if c == nil {
		m.Artifact, err = upload.DigestOf(out, local.source.Path, pack)
		return m, err
	}

	up, err := upload.Packed(ctx, out, c, local.source.Path, pack)
	if err != nil {
		return m, err
	}
	m.Artifact = up.Digest
	return m, nil
}

// UploadFiles applies --mount and --unmount for the commands that write a template.
func UploadFiles(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, template spec.Document) (err error) {
	if !ChangesFiles(cmd) {
		return nil
	}

	base := &fsm.Template{}
	if cmd.Name() == "update" {
		if base, err = c.GetTemplate(ctx, cmd.Flags().Arg(0), command.Strong); err != nil {
			return err
		}
	}
	_, err = MergeFiles(ctx, out, c, cmd, base, template)
	return err
}

// secretFileAt returns the name in $PACELINE_SECRETS of a secret that is mounted at a path. Its hash keeps similar paths apart.
func secretFileAt(at string) string {
	const longest = 48

	name := strings.Map(func(r rune) rune {
		if r == '-' || (r >= '0' && r <= '9') || (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z') {
			return r
		}
		return '_'
	}, path.Base(at))
	return fmt.Sprintf("%.*s-%.4x", longest, name, sha256.Sum256([]byte(at)))
}
