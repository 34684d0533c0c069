package groupflags

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/spec"
	"github.com/pacelinehq/paceline/fsm"
)

// publicFlags are the flags that only a public service can have.
var publicFlags = []string{"route", "listen", "host", "path-prefix", "https", "https-secret", "allow-http", "hsts"}

// internalField is the flag that makes a service private.
func internalField(cmd *cobra.Command, f *spec.Fields) {
	cmd.Flags().String("internal", "", "make the service reachable only from the cluster's machines: HTTP on a free port, or as set by "+
		"--internal=PORT, =PORT/tcp or =tcp; --internal=false makes it public")
	cmd.Flags().Lookup("internal").NoOptDefVal = "true"
	command.CompleteWords(cmd, "internal", "http", "tcp", "false")

	f.Tie(cmd, "internal", "service.internal", readInternal)
}

// turnsPublic reports whether the command has --internal=false.
func turnsPublic(cmd *cobra.Command) bool { return cmd.Flag("internal").Value.String() == "false" }

// readInternal returns --internal as a merge patch, so that a port or protocol that it omits stays.
func readInternal(cmd *cobra.Command) (any, error) {
	if turnsPublic(cmd) {
		return (*fsm.InternalListener)(nil), nil // a typed nil encodes as null, but differs from a null in a file
	}
	if flag := firstPublicFlag(cmd); flag != "" {
		return nil, fmt.Errorf("--internal cannot be used with --%s, which is for public services", flag)
	}
	return parseInternal(cmd.Flag("internal").Value.String())
}

// firstPublicFlag returns the first of the publicFlags that asks for public access, or "".
func firstPublicFlag(cmd *cobra.Command) string {
	for _, name := range publicFlags {
		if cmd.Flags().Changed(name) && cmd.Flag(name).Value.String() != "false" {
			return name
		}
	}
	return ""
}

// parseInternal converts a value of --internal, such as 5432/tcp, into the fields of the internal listener.
func parseInternal(text string) (map[string]any, error) {
	protocols := []string{fsm.ProtocolHTTP, fsm.ProtocolTCP}
	switch {
	case text == "true": // a bare --internal
		return map[string]any{}, nil
	case slices.Contains(protocols, text):
		return map[string]any{"protocol": text}, nil
	}

	number, protocol, hasProtocol := strings.Cut(text, "/")
	port, err := strconv.Atoi(number)
	if err != nil || port < 1 || port > math.MaxUint16 || (hasProtocol && !slices.Contains(protocols, protocol)) {
		return nil, fmt.Errorf("--internal must be PORT, PORT/tcp, PORT/http, tcp, http or false, with a port from 1 to 65535, not %q", text)
	}
	if !hasProtocol {
		return map[string]any{"port": port}, nil
	}
	return map[string]any{"port": port, "protocol": protocol}, nil
}

// CheckInternalSyntax catches "--internal 5432/tcp", whose value would be taken for the program's path.
func CheckInternalSyntax(cmd *cobra.Command, args []string) error {
	if cmd.Flag("internal").Value.String() != "true" {
		return nil
	}

	for _, arg := range args {
		_, err := parseInternal(arg)
		if err == nil || arg == "false" {
			return &exit.UsageError{Text: "the value of --internal needs an equals sign", Hint: "use --internal=" + arg + "; for a file of that name, ./" + arg}
		}
	}
	return nil
}

// resolveInternalPatch fills in an update that makes the stored service internal or public, and refuses public flags for a service
// that stays internal. It reports whether the patch now has its final listeners.
func resolveInternalPatch(ctx context.Context, c *client.Client, cmd *cobra.Command, name string, patch spec.Document) (hasFinalListeners bool, err error) {
	hasInternalFlag := cmd.Flags().Changed("internal")
	if !hasInternalFlag && firstPublicFlag(cmd) == "" {
		return false, nil
	}

	g, err := c.GetGroup(ctx, name, command.Strong)
	switch {
	case err != nil:
		return false, err
	case hasInternalFlag && !turnsPublic(cmd):
		unpublish(g, patch)
		return true, nil
	case !g.Service.IsInternal():
		return false, nil
	case hasInternalFlag:
		return true, publish(cmd, g, patch)
	}

	service, _ := patch["service"].(map[string]any)
	if _, isInFile := service["internal"]; isInFile { // the file of -f decides whether the service stays internal
		return false, nil
	}
	return false, exit.Usagef("--%s is for public services, and group %s is internal", firstPublicFlag(cmd), name).
		WithHint("to make it public, add --internal=false")
}

// unpublish adds the removal of all public settings to the patch of a service that becomes internal. A TCP service keeps its
// protocol, unless the patch names another.
func unpublish(g *fsm.Group, patch spec.Document) {
	for _, field := range []string{"listeners", "hosts", "pathPrefix", "https", "canonicalHost", "stripPathPrefix"} {
		patch.Set("service."+field, nil)
	}

	service, _ := patch["service"].(map[string]any)
	internal, _ := service["internal"].(map[string]any)
	isTCP := func(l fsm.Listener) bool { return l.Protocol == fsm.ProtocolTCP }
	if g.Service != nil && slices.ContainsFunc(g.Service.Listeners, isTCP) && internal["protocol"] == nil {
		patch.Set("service.internal.protocol", fsm.ProtocolTCP)
	}
}

// publish sets the listeners in the patch of an internal service that becomes public, because the API has no default for that case.
func publish(cmd *cobra.Command, g *fsm.Group, patch spec.Document) error {
	public, err := readListeners(cmd)
	if err != nil {
		return err
	}

	if len(public) == 0 && g.Service.Internal.Protocol == fsm.ProtocolTCP {
		return exit.Usagef("group %s has a TCP service, which needs a port to become public", g.Name).
			WithHint(fmt.Sprintf("add --listen %d/tcp", g.Service.Internal.Port))
	}
	if len(public) == 0 {
		public = []fsm.Listener{{}} // the shared listener
	}
	patch.Set("service.listeners", public)
	return nil
}

// dropEmptyPublicService undoes the effect of --internal=false on a service that is not internal. It removes the flag's null from
// the document, and the service too if nothing else is set, so that the flag alone creates no service.
func dropEmptyPublicService(d spec.Document) {
	service, _ := d["service"].(map[string]any)
	_, isFromFlag := service["internal"].(*fsm.InternalListener)
	if !isFromFlag {
		return
	}

	delete(service, "internal")
	if len(service) == 0 {
		delete(d, "service")
	}
}
