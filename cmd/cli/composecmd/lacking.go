package composecmd

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/cmd/cli/exit"
)

// lackingVerbs are the other verbs of Docker Compose, each with what to do instead.
var lackingVerbs = []struct{ names, remedy string }{
	{"create", "up builds the images and creates the services: paceline compose up -d"},
	{"convert", "see: paceline compose config"},
	{"rm", "down deletes services, and keeps their volumes: paceline compose down SERVICE"},
	{"kill pause", "stop the service: paceline compose stop SERVICE"},
	{"unpause", "start the service: paceline compose start SERVICE"},
	{"scale", "use up: paceline compose up -d --scale SERVICE=NUMBER"},
	{"cp export", "pass the files through a command, as in `paceline compose exec -T web tar -cf - /data`"},
	{"attach", "follow the output with `paceline compose logs -f`, or open a shell with `paceline compose exec SERVICE sh`"},
	{"port", "published ports are the same on every node; see: paceline compose ps"},
	{"ls", "the groups of a project begin with its name; see: paceline group list"},
	{"images", "see: paceline template list"},
	{"volumes", "see: paceline volume list"},
	{"top stats", "see: paceline top"},
	{"events", "see: paceline events"},
	{"version", "see: paceline version"},
	{"wait", "run waits for a container, and exits with its status: paceline compose run --rm SERVICE"},
	{"watch push publish commit bridge alpha", "it needs no cluster, so use docker compose for it"},
}

const upRemedy = "up follows the logs of the services that you name; add -d for none"

// lackingFlags are the other flags of Docker Compose, each with what to do instead. A flag is NAME or NAME/LETTER. One that ends
// with = has a value, which matters only before the verb.
var lackingFlags = []struct{ verbs, flags, remedy string }{
	{"compose", "project-directory=", "the project's directory is that of its first file; name that with -f"},
	{"compose", "dry-run", "to see what up would change: paceline plan -f compose.yaml"},
	{"compose", "ansi= progress= parallel= compatibility all-resources", "omit it"},

	{"stop down restart up", "timeout/t=", "set stop_grace_period in the file"},
	{"down", "rmi", "nodes remove an image once no template has it; after down: paceline template delete PROJECT-SERVICE"},
	{"start", "wait wait-timeout", "omit it: start always waits until the services are healthy"},

	{"up", "no-build", "omit it: an unchanged build comes from your Docker's cache, and changes nothing"},
	{"up", "no-start", "to check and build the project without starting it: paceline plan -f compose.yaml"},
	{"up", "no-recreate", "to start services without applying the files: paceline compose start"},
	{"up", "always-recreate-deps", "name those services too, and add --force-recreate"},
	{"up", "renew-anon-volumes/V", "delete the service's volumes first: paceline compose down -v SERVICE"},
	{"up", "abort-on-container-exit abort-on-container-failure exit-code-from", "run exits with the status of one service: paceline compose run --rm SERVICE"},
	{"up", "attach no-attach attach-dependencies no-log-prefix timestamps", upRemedy + ", and then use `paceline compose logs -f`"},
	{"up", "watch/w menu quiet-build", "omit it"},
	{"up", "yes/y", "a change that needs a review prints a hash; pass it as --plan"},

	{"build", "build-arg", "set build.args in the file, so that up builds the same image"},
	{"build", "with-dependencies", "name those services too, or none for all"},
	{"build", "push", "up uploads the images to the cluster; for a registry, use docker compose"},
	{"build", "quiet/q force-rm no-rm builder memory/m ssh check print provenance sbom", "omit it"},
	{"config", "format", "use -o json or -o yaml"},
	{"config", "images volumes profiles networks hash variables environment no-interpolate no-normalize no-path-resolution no-consistency no-env-resolution resolve-image-digests",
		"it needs no cluster, so use docker compose for it"},

	{"ps", "filter status orphans no-trunc", "use --format json, and pass that to jq"},
	{"logs", "index", "to read one container: paceline logs INSTANCE"},
	{"logs", "until", "use --since and --timestamps"},
	{"pull", "include-deps", "name those services too, or none for all"},
	{"pull", "ignore-pull-failures policy", "name only the services to pull"},

	{"run exec", "env-from-file", "pass each variable with -e, or set env_file in the file"},
	{"run exec", "workdir/w", "use a shell: sh -c 'cd DIRECTORY && COMMAND'"},
	{"run exec", "privileged", "a command has the capabilities of its container; to run it as root, use -u root"},
	{"exec", "index", "to choose a container, take its ID from ps: paceline exec -it INSTANCE -- sh"},
	{"exec", "detach/d", "start the command in a container of its own: paceline compose run -d SERVICE COMMAND"},
	{"run", "volume/v", "add the mount to the service, or pass files through standard input and output"},
	{"run", "publish/p service-ports/P use-aliases", "a one-off container accepts no connections; start the service: paceline compose up -d SERVICE"},
	{"run", "name label/l cap-add cap-drop quiet/q quiet-build", "omit it"},
}

// addLacking gives compose a hidden verb or flag for each one that it lacks, which fails with the remedy.
func addLacking(noun *cobra.Command) {
	for _, row := range lackingFlags {
		for _, cmd := range append(noun.Commands(), noun) {
			if !slices.Contains(strings.Fields(row.verbs), cmd.Name()) {
				continue
			}

			flags := cmd.Flags()
			if cmd == noun {
				flags = cmd.PersistentFlags()
			}
			for flag := range strings.FieldsSeq(row.flags) {
				addLackingFlag(flags, flag, row.remedy)
			}
		}
	}

	for _, row := range lackingVerbs {
		for name := range strings.FieldsSeq(row.names) {
			noun.AddCommand(&cobra.Command{
				Use: name, Short: "Not supported", Example: noun.Example, Hidden: true, DisableFlagParsing: true,
				RunE: func(*cobra.Command, []string) error {
					return exit.Usagef("compose %s is not supported", name).WithHint(row.remedy)
				},
			})
		}
	}
}

func addLackingFlag(flags *pflag.FlagSet, flag, remedy string) {
	flag, hasValue := strings.CutSuffix(flag, "=")
	name, letter, _ := strings.Cut(flag, "/")
	refuse := func(string) error { return exit.Usagef("--%s is not supported", name).WithHint(remedy) }

	if hasValue {
		flags.FuncP(name, letter, "not supported", refuse)
	} else {
		flags.BoolFuncP(name, letter, "not supported", refuse)
	}
	_ = flags.MarkHidden(name)
}
