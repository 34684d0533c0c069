package deploycmd

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/cli/dockerbuild"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/filecmd"
)

// buildFlags are the flags of `paceline deploy --build`.
type buildFlags struct {
	isOn    bool
	options dockerbuild.Options
	args    []string
}

func (b *buildFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&b.isOn, "build", false, "build the Dockerfile in PATH with your docker command, and deploy the image; implies --image-defaults")
	f.StringVar(&b.options.Dockerfile, "dockerfile", "", "Dockerfile to build, relative to PATH (default: Dockerfile)")
	f.StringVar(&b.options.Target, "build-target", "", "stage of the Dockerfile to build")
	f.StringArrayVar(&b.args, "build-arg", nil, "value of an ARG in the Dockerfile: NAME=VALUE, or NAME for that of your environment (repeatable)")
	f.StringVar(&b.options.Platform, "platform", "", "platform to build for, such as linux/arm64 (default: that of the nodes)")
}

// check refuses flags that do not fit together, and fills b.options from the arguments and --build-arg.
func (b *buildFlags) check(cmd *cobra.Command, group string, paths []string) error {
	example := "paceline deploy " + group + " . --build"
	switch {
	case !b.isOn && slices.ContainsFunc([]string{"dockerfile", "build-target", "build-arg", "platform"}, cmd.Flags().Changed):
		return &exit.UsageError{Text: "--dockerfile, --build-target, --build-arg and --platform need --build", Hint: example}
	case !b.isOn:
		return nil
	case len(paths) == 0:
		return &exit.UsageError{Text: "--build needs the directory to build", Hint: example}
	case cmd.Flags().Changed("image"):
		return exit.Usagef("--build and --image both name the program; omit one")
	}
	if info, err := os.Stat(paths[0]); err != nil || !info.IsDir() {
		return &exit.UsageError{Text: paths[0] + " is not a directory", Hint: example + " --dockerfile FILE"}
	}

	b.options.Context, b.options.Name, b.options.Args = paths[0], group, map[string]string{}
	for _, arg := range b.args {
		if name, value, hasValue := strings.Cut(arg, "="); hasValue {
			b.options.Args[name] = value
		} else {
			b.options.ArgsFromEnvironment = append(b.options.ArgsFromEnvironment, name)
		}
	}
	return nil
}

// buildProgram builds the deploy's image, and has the template use the image's settings unless a flag says otherwise.
func (d *deployment) buildProgram(ctx context.Context, cmd *cobra.Command) (*dockerbuild.Built, error) {
	if !cmd.Flags().Changed("image-defaults") {
		d.template.Set("container.imageDefaults", true)
	}
	return filecmd.BuildImage(ctx, d.out, d.c, d.build.options)
}

// noteDockerfile points out --build for a directory that has a Dockerfile, and is about to be uploaded as it is.
func (d *deployment) noteDockerfile(dir string) {
	namesCommand := d.template["command"] != nil
	if _, err := os.Stat(filepath.Join(dir, "Dockerfile")); err == nil && !namesCommand {
		d.out.Notef("note: %s has a Dockerfile, which is used only with --build", dir)
	}
}
