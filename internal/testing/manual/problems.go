package manual

import (
	"context"
	"errors"
	"go/ast"
	"maps"
	"net/http"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli"
	"github.com/pacelinehq/paceline/fsm"
)

// problemCodes lists the codes of errors, each with its HTTP status and the exit code of the CLI.
func problemCodes(src *source, root *cobra.Command) (*catalog, error) {
	isKind := func(d declared) bool { return d.typ == "Kind" }
	kinds, kindsErr := src.stringConstants("fsm/types", isKind)
	clientKinds, clientErr := src.stringConstants("client", isKind)
	statuses, statusErr := httpStatuses(src)
	if err := errors.Join(kindsErr, clientErr, statusErr); err != nil {
		return nil, err
	}
	maps.Copy(kinds, clientKinds)

	codes := newCatalog("problem code")
	for name, kind := range kinds {
		codes.add(kind, statuses[name], strconv.Itoa(exitCode(root, fsm.Kind(kind))))
	}
	return codes, nil
}

// httpStatuses reads api.StatusOf: the status for each kind, by the Go name of the kind.
func httpStatuses(src *source) (map[string]string, error) {
	value, err := src.lookup("httpapi/internal/api", "StatusOf")
	if err != nil {
		return nil, err
	}

	numbers := map[string]string{}
	for status := 400; status < 600; status++ {
		numbers["Status"+strings.ReplaceAll(http.StatusText(status), " ", "")] = strconv.Itoa(status)
	}

	statuses := map[string]string{}
	ast.Inspect(value, func(n ast.Node) bool {
		if pair, ok := n.(*ast.KeyValueExpr); ok {
			statuses[lastName(pair.Key)] = numbers[lastName(pair.Value)]
		}
		return true
	})
	return statuses, nil
}

// exitCode runs a command that fails with a problem of the given kind.
func exitCode(root *cobra.Command, kind fsm.Kind) int {
	fail := &cobra.Command{Use: "fail", RunE: func(*cobra.Command, []string) error { return &client.Problem{Code: kind} }}
	root.AddCommand(fail)
	defer root.RemoveCommand(fail)

	return cli.Run(context.Background(), root, []string{fail.Use})
}

// statusKinds lists the kinds of problems that `paceline status` reports.
func statusKinds(src *source) (*catalog, error) {
	names, err := src.stringConstants("client", func(d declared) bool {
		return strings.HasPrefix(d.name, "Problem") && d.name != "ProblemType"
	})

	kinds := newCatalog("status problem")
	for _, kind := range names {
		kinds.add(kind)
	}
	return kinds, err
}
