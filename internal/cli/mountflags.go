package cli

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/artifact"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// maxMountedFile bounds a single file of --mount, which is read into memory.
const maxMountedFile = 256 << 20

// fileFields are the flags of the files that a template mounts.
func fileFields(cmd *cobra.Command, f *fields) {
	cmd.Flags().StringArray("mount", nil, "upload a file or directory, and mount it read-only in the container: SOURCE:PATH (repeatable; other mounts stay)")
	cmd.Flags().StringArray("unmount", nil, "stop mounting the file or directory at this path (repeatable)")

	for _, flag := range []string{"mount", "unmount"} {
		f.tie(cmd, flag, "files", func(c *cobra.Command) (any, error) {
			_, err := readLocalMounts(c)
			return []fsm.FileMount{}, err // mergeFiles fills the list
		})
	}
}

func changesFiles(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("mount") || cmd.Flags().Changed("unmount")
}

// localMount is one --mount.
type localMount struct{ source, path string }

func readLocalMounts(cmd *cobra.Command) (mounts []localMount, _ error) {
	list, _ := cmd.Flags().GetStringArray("mount")
	for _, text := range list {
		spec := strings.TrimSuffix(text, ":ro")
		at := strings.LastIndex(spec, ":/")
		if at <= 0 || strings.Contains(spec[at+1:], ":") {
			return nil, &usageError{
				text: fmt.Sprintf("--mount must be SOURCE:PATH, such as ./nginx.conf:/etc/nginx/nginx.conf, not %q", text),
				hint: "a mount is always read-only; for what the program writes, use --volume",
			}
		}

		m := localMount{source: spec[:at], path: path.Clean(spec[at+1:])}
		if slices.ContainsFunc(mounts, func(o localMount) bool { return o.path == m.path }) {
			return nil, fmt.Errorf("--mount names %s twice", m.path)
		}
		mounts = append(mounts, m)
	}
	return mounts, nil
}

// packer returns how a source is packed, and the name that it has in its artifact if it is a single file.
func (m localMount) packer(ctx context.Context) (pack packFunc, file string, err error) {
	info, err := os.Stat(m.source)
	switch {
	case err != nil:
		return nil, "", usagef("cannot read what is to be mounted: %v", err)
	case info.IsDir():
		return packPath(ctx, m.source), "", nil
	case !info.Mode().IsRegular():
		return nil, "", usagef("%s is neither a file nor a directory", m.source)
	case info.Size() > maxMountedFile:
		return nil, "", &usageError{text: fmt.Sprintf("%s is larger than %d MiB", m.source, maxMountedFile>>20), hint: "mount its directory instead"}
	}

	file = filepath.Base(m.source)
	return func(w io.Writer) (string, error) {
		content, err := os.ReadFile(m.source) //archtest:ok its bytes are passed on as they are
		if err != nil {
			return "", err
		}
		return artifact.PackContent(w, file, content, info.Mode()&0o111 != 0)
	}, file, nil
}

// mergeFiles merges --mount and --unmount into the files of base, which is nil for a new template. It uploads the
// sources, unless c is nil, and returns their digests.
func (a *app) mergeFiles(ctx context.Context, c *client.Client, cmd *cobra.Command, base *fsm.Template, patch document) (digests []string, _ error) {
	added, err := readLocalMounts(cmd)
	if err != nil {
		return nil, err
	}

	var files []fsm.FileMount
	if base != nil {
		files = slices.Clone(base.Files)
	}

	removed, _ := cmd.Flags().GetStringArray("unmount")
	for _, at := range removed {
		if !slices.ContainsFunc(files, isMountedAt(at)) {
			_, _ = printf(a.Err, "note: no file or directory is mounted at %s\n", at)
		}
		files = slices.DeleteFunc(files, isMountedAt(at))
	}

	// A path that is named again keeps its place, so that repeating a command makes no new version.
	for _, local := range added {
		m, err := a.uploadMount(ctx, c, local)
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

// uploadMount only finds the digest if c is nil.
func (a *app) uploadMount(ctx context.Context, c *client.Client, local localMount) (m fsm.FileMount, err error) {
	pack, file, err := local.packer(ctx)
	if err != nil {
		return m, err
	}

	m = fsm.FileMount{Path: local.path, File: file}
	if c == nil {
		m.Artifact, err = a.digestOf(local.source, pack)
		return m, err
	}

	up, err := a.uploadPacked(ctx, c, local.source, pack)
	if err != nil {
		return m, err
	}
	m.Artifact = up.Digest
	return m, nil
}

// completeFiles merges a deploy's --mount and --unmount into the files of the version that it changes.
func (d *deployment) completeFiles(ctx context.Context, cmd *cobra.Command) error {
	if !changesFiles(cmd) {
		return nil
	}

	change, err := d.readTemplate(ctx)
	if err != nil {
		return err
	}

	uploader := d.c
	if d.isDryRun {
		uploader = nil
	}
	d.mounted, err = d.mergeFiles(ctx, uploader, cmd, change.Base, d.template)
	return err
}

// uploadTemplateFiles is completeFiles for the commands that write a template.
func (a *app) uploadTemplateFiles(ctx context.Context, c *client.Client, cmd *cobra.Command, template document) (err error) {
	if !changesFiles(cmd) {
		return nil
	}

	var base *fsm.Template
	if cmd.Name() == "update" {
		if base, err = c.GetTemplate(ctx, cmd.Flags().Arg(0), strong); err != nil {
			return err
		}
	}
	_, err = a.mergeFiles(ctx, c, cmd, base, template)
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
