package cli

import (
	"context"
	"net/http"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func apiCommand(env *command.Env) *cobra.Command {
	var data string
	var headers []string
	var include bool
	cmd := env.Verb("api METHOD PATH", "Send a raw request to the API",
		"paceline api GET /v1/cluster\npaceline api POST /v1/groups/web/scale -d '{\"desired\":3}'\npaceline api PUT /v1/templates/web -d @web.json -i", command.Exactly(2),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !strings.HasPrefix(args[1], "/") {
				return exit.Usagef("PATH must start with /, not %q", args[1])
			}
			var opts []client.Option
			for _, h := range headers {
				name, value, ok := strings.Cut(h, ":")
				if !ok {
					return exit.Usagef("--header must be 'Name: value', not %q", h)
				}
				opts = append(opts, client.WithHeader(strings.TrimSpace(name), strings.TrimSpace(value)))
			}
			body := []byte(data)
			if file, ok := strings.CutPrefix(data, "@"); ok {
				var err error
				if body, err = env.In.ReadValue(file); err != nil {
					return err
				}
			}
			answer, err := c.Raw(ctx, strings.ToUpper(args[0]), args[1], body, opts...)
			if err != nil {
				return err
			}
			return printResponse(env.Out, answer, include)
		})
	cmd.Flags().StringVarP(&data, "data", "d", "", "request body; @FILE reads a file, @- reads standard input")
	cmd.Flags().StringArrayVarP(&headers, "header", "H", nil, "request header as 'Name: value' (repeatable)")
	cmd.Flags().BoolVarP(&include, "include", "i", false, "also print the response's status, index, serving node and age")
	methods := command.FixedNames(http.MethodGet, http.MethodPut, http.MethodPost, http.MethodPatch, http.MethodDelete)
	return env.Complete(cmd, methods, command.FixedNames())
}

// printResponse prints a response's body, indented if it is JSON. With include, it first prints the status on standard error.
func printResponse(out *output.Printer, r *client.Answer, include bool) error {
	if include {
		out.Notef("status %d, index %d, served by %s, %s old, revision %d", r.Status, r.Index, r.ServedBy, r.Stale, r.Revision)
	}
	if out.Format == "yaml" || strings.Contains(r.ContentType, "json") {
		if len(r.Body) == 0 {
			return nil
		}
		return out.Reformat(out.Stdout, r.Body)
	}
	_, err := out.DataOut().Write(r.Body)
	return err
}

// build is the output of `paceline version`.
type build struct {
	Version  string `json:"version"`
	Go       string `json:"go"`
	Platform string `json:"platform"`
}

func versionCommand(env *command.Env) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version of this binary", Args: command.Exactly(0),
		Example: "  paceline version\n  paceline version -o json",
		RunE: func(*cobra.Command, []string) error {
			if err := command.CheckFormat(env.Out); err != nil {
				return err
			}
			b := build{env.Version, runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}
			if env.Out.ForPrograms() {
				return env.Out.Encode(b)
			}
			_, err := output.Printf(env.Out.Stdout, "paceline %s (%s, %s)\n", b.Version, b.Go, b.Platform)
			return err
		},
	}
}
