package app

import (
	"errors"
	"fmt"
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/cmd/app/starter"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/fsm"
)

func newCommand() *cobra.Command {
	var lang, example string
	cmd := &cobra.Command{
		Use:   "new NAME",
		Short: "Write a small durable service to start from",
		Long: `Create the folder NAME with a shopping cart whose state survives the loss of a machine.
With --example chat, it is a chat with its page, whose WebSockets stay open through a deploy.

It has a handler, a few lines of web server, tests that need no cluster, and the settings
in paceline.yaml. It uses only the language's standard library; "paceline docs folders" shows how
to add dependencies. NAME is also the name of the service. If the folder exists, nothing is written.`,
		Example: `  paceline new cart --lang python
  paceline dev ./cart
  curl localhost:7780/carts/anna/items --json '{"name": "tea"}'
  (cd cart && paceline deploy --host cart.example.com)
  paceline new chat --example chat --lang php`,
		Args:    command.Exactly(1),
		PreRunE: cli.CheckFormat,
		RunE:    func(cmd *cobra.Command, args []string) error { return writeStarter(cmd, args[0], lang, example) },
	}
	cmd.Flags().StringVar(&lang, "lang", "python", "language: "+strings.Join(languageNames(), ", "))
	command.CompleteWords(cmd, "lang", languageNames()...)
	cmd.Flags().StringVar(&example, "example", starter.Cart.Name, "service to write: "+strings.Join(exampleNames(), ", ")+"; go has only the cart")
	command.CompleteWords(cmd, "example", exampleNames()...)
	return cmd
}

func languageNames() (names []string) {
	for _, l := range starter.Languages {
		names = append(names, l.Name)
	}
	return names
}

func exampleNames() (names []string) {
	for _, e := range starter.Examples {
		names = append(names, e.Name)
	}
	return names
}

func chooseStarter(lang, example string) (s starter.Starter, err error) {
	at := slices.Index(languageNames(), lang)
	if at < 0 {
		return s, exit.Usagef("--lang must be one of %s, not %q", strings.Join(languageNames(), ", "), lang)
	}
	s.Language = starter.Languages[at]

	at = slices.Index(exampleNames(), example)
	if at < 0 {
		return s, exit.Usagef("--example must be one of %s, not %q", strings.Join(exampleNames(), ", "), example)
	}
	s.Example = starter.Examples[at]

	if !s.Example.ExistsIn(s.Language) {
		return s, exit.Usagef("there is no %s in %s", example, lang).WithHint("choose another --lang, such as python")
	}
	return s, nil
}

func writeStarter(cmd *cobra.Command, name, lang, example string) error {
	s, err := chooseStarter(lang, example)
	if err != nil {
		return err
	}

	if err := checkServiceName(name); err != nil {
		return err
	}

	files, err := s.Write(name)
	if errors.Is(err, fs.ErrExist) {
		return fsm.Errorf(fsm.Conflict, "file or folder", name, "already exists").WithHint("choose another name; nothing was changed")
	}
	if err != nil {
		return err
	}

	if _, err := exec.LookPath(s.Tool); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s is not on your PATH; install it to run the service\n", s.Tool)
	}

	isWritten, err := cli.Encode(cmd, map[string]any{"name": name, "language": s.Name, "files": files})
	if !isWritten {
		fmt.Fprint(cmd.OutOrStdout(), nextSteps(name, s))
	}
	return err
}

// checkServiceName refuses a name that a cluster would refuse for a group with durable keys.
func checkServiceName(name string) error {
	const hint = "use lower-case letters, digits and dashes, such as my-cart; the folder is created in the current directory"

	switch {
	case !fsm.ValidName(name):
		return exit.Usagef("%q cannot be the name of a service", name).WithHint(hint)
	case !fsm.ValidName(fsm.DurableDataName(name)):
		return exit.Usagef("%q is too long for a service with durable keys", name).WithHint("choose a shorter name")
	}
	return nil
}

func nextSteps(name string, s starter.Starter) string {
	return fmt.Sprintf(`created %[1]s; its logic is in %[2]s

Run it, and %[4]s:
  paceline dev ./%[1]s
  %[5]s

Test it:
  (cd %[1]s && %[3]s)

Deploy it to your servers, with HTTPS; skip the first command if you have a cluster:
  paceline cluster create production root@SERVER1 root@SERVER2 root@SERVER3
  cd %[1]s && paceline deploy --host %[1]s.example.com
`, name, filepath.Join(name, s.Handler), s.Test, s.Example.Action, s.Example.Try)
}
