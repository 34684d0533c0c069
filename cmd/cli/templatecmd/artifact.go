package templatecmd

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/cmd/cli/templateflags"
	"github.com/pacelinehq/paceline/cmd/cli/upload"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func artifactView(out *output.Printer) output.View[fsm.Artifact] {
	return output.View[fsm.Artifact]{
		Name: func(r *fsm.Artifact) string { return r.Digest },
		Columns: []output.Column[fsm.Artifact]{
			{Title: "NAME", Cell: func(r *fsm.Artifact) string { return output.Dash(r.Name) }},
			{Title: "SIZE", Cell: func(r *fsm.Artifact) string { return format.Bytes(r.Size) }},
			{Title: "COPIES", Cell: func(r *fsm.Artifact) string { return strconv.Itoa(len(r.Nodes)) }},
			{Title: "AGE", Cell: func(r *fsm.Artifact) string { return out.Age(r.CreatedAt) }},
			{Title: "UNUSED", Cell: func(r *fsm.Artifact) string { return out.Age(r.UnusedSince) }},
			{Title: "DIGEST", Cell: func(r *fsm.Artifact) string { return r.Digest }},
			{Title: "BY", Wide: true, Cell: func(r *fsm.Artifact) string { return output.Dash(r.UploadedBy) }},
			{Title: "NODES", Wide: true, Cell: func(r *fsm.Artifact) string { return output.Dash(strings.Join(r.Nodes, ",")) }},
		},
	}
}

// ArtifactCommand makes `paceline artifact`.
func ArtifactCommand(env *command.Env) *cobra.Command {
	create := env.Verb("upload PATH", "Upload an executable, a directory, or a tar or tar.gz archive",
		"paceline artifact upload ./build/web\npaceline artifact upload ./dist -o name", command.Exactly(1),
		command.Showing(env.Out, artifactView(env.Out), func(ctx context.Context, c *client.Client, args []string) (*fsm.Artifact, error) {
			up, err := upload.Artifact(ctx, env.Out, c, upload.Source{Path: args[0]})
			return up.Artifact, err
		}))
	list := command.ListAll(env, "list", "List artifacts", "paceline artifact list",
		artifactView(env.Out), (*client.Client).ListArtifacts)
	remove := env.Verb("delete DIGEST", "Delete an artifact that no template version uses", "paceline artifact delete sha256:3f1c…", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteArtifact(ctx, args[0]); err != nil {
				return err
			}
			return env.Out.Say("artifact %s deleted; nodes will remove its files within about two hours", fsm.ShortDigest(args[0]))
		})
	get := command.GetListed(env, "artifact", "get DIGEST", "Show an artifact", "paceline artifact get sha256:3f1c… -o yaml",
		artifactView(env.Out), (*client.Client).ListArtifacts)

	create.Aliases = []string{"create"}
	env.Complete(remove, command.ListedNames((*client.Client).ListArtifacts, artifactView(env.Out).Name))
	return command.Noun("artifact", "Manage uploaded programs", create, list, get, remove)
}

// uploadForTemplate uploads the files of --mount and the path of --artifact, and puts their digests into the template. It ignores
// paths in a file of -f, which someone else may have written.
func uploadForTemplate(ctx context.Context, out *output.Printer, c *client.Client, cmd *cobra.Command, template spec.Document) error {
	if err := templateflags.UploadFiles(ctx, out, c, cmd, template); err != nil {
		return err
	}

	path, err := cmd.Flags().GetString("artifact")
	if err != nil || path == "" || strings.HasPrefix(path, fsm.DigestPrefix) {
		return err
	}
	up, err := upload.Artifact(ctx, out, c, upload.Source{Path: path, Private: templateflags.EnvFiles(cmd)})
	if err != nil {
		return err
	}
	up.FillTemplate(template, cmd.Name() == "update")
	return nil
}
