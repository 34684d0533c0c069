package composecmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/cmd/compose"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/text/format"
)

func (v *verbs) config() *cobra.Command {
	var isQuiet, onlyServices bool
	cmd := &cobra.Command{
		Use:     "config [SERVICE...]",
		Short:   "Check the project, and print what it becomes",
		Example: command.Indent("paceline compose config\npaceline compose config -q"),
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, named []string) error {
			files, err := v.load(cmd.Context(), &compose.Selection{Services: named})
			if err != nil {
				return err
			}
			if !isQuiet && !onlyServices {
				return filecmd.PrintConverted(v.Out, files)
			}

			result, err := filecmd.Convert(files)
			if err != nil || isQuiet {
				return err
			}
			return printServices(v.Out, files, result)
		},
	}
	cmd.Long = cmd.Short + `.

This is "paceline convert" for the project, and needs no cluster. Unlike Docker Compose, it prints
Paceline's own resources, and not a Compose file. They include the values of variables, except the
passwords that become secrets.`

	cmd.Flags().BoolVarP(&isQuiet, "quiet", "q", false, "only check the project, and print nothing if it is valid")
	cmd.Flags().BoolVar(&onlyServices, "services", false, "only print the names of the services whose profiles are active")
	return v.completeServices(cmd)
}

// printServices prints the names of the services that have a group in the result.
func printServices(out *output.Printer, files *compose.Project, result *compose.Result) error {
	for _, s := range files.Services() {
		isItsGroup := func(r compose.Resource) bool { return r.Kind == fsm.KindGroup && r.Name == s.Group }
		if !slices.ContainsFunc(result.Resources, isItsGroup) {
			continue
		}
		if _, err := output.Printf(out.Stdout, "%s\n", s.Name); err != nil {
			return err
		}
	}
	return nil
}

func (v *verbs) build() *cobra.Command {
	var noCache, pulls bool
	cmd := v.Verb("build [SERVICE...]", "Build the images of services, for the next up", "paceline compose build\npaceline compose build --pull web", cobra.ArbitraryArgs,
		func(ctx context.Context, c *client.Client, named []string) error {
			files, err := v.load(ctx, &compose.Selection{Services: named, NoDeps: true})
			if err != nil {
				return err
			}
			result, err := filecmd.Convert(files)
			if err != nil {
				return err
			}

			images := slices.DeleteFunc(result.Uploads, func(u compose.Upload) bool { return u.Build == nil })
			for _, u := range images {
				o := filecmd.BuildOptions(u)
				o.NoCache, o.Pull = noCache, pulls

				built, err := filecmd.BuildImage(ctx, v.Out, c, o)
				if err != nil {
					return filecmd.ErrUpload(u, err)
				}
				built.Close()
			}
			return v.Out.Say("project %s: %s built", files.Name, format.Count(len(images), "image"))
		})
	cmd.Long = cmd.Short + `.

It builds with your Docker, for the platform of the cluster's nodes. The images get no tag, and are
not uploaded. The next up finds them in your Docker's cache.`

	cmd.Flags().BoolVar(&noCache, "no-cache", false, "repeat every step of the build")
	cmd.Flags().BoolVar(&pulls, "pull", false, "pull newer versions of the base images")
	return v.completeServices(cmd)
}
