package durablecmd

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

const sendHelp = `.

The program gets a request like a client's, but with "operator": true in its turn, or without turns with the header
Paceline-Shard-Operator. No client can cause either. The service's passwords, rate limits and maintenance do not apply.
The token needs the role deployer, and --data GROUP-data:rw.

A key succeeds with a 2xx status. After a 5xx or no response within 45 s, it is tried again. With turns, it still takes the
request only once. Without turns, it may take it twice, so make the handler safe to repeat.

To continue after an interruption, run the same command with the same --progress file. It skips the keys that have succeeded,
and sends the request anew to those that have failed. Keys that are created meanwhile may be missed, and one that is deleted
may still get the request. The exit code is 1 unless all keys have succeeded.`

// sendFlags are the flags of `durable send`.
type sendFlags struct {
	request        client.DurableRequest
	headers        []string
	body, bodyFile string

	all, force            bool
	prefix, progressFile  string
	attempts, maxFailures int
}

func durableSend(env *command.Env) *cobra.Command {
	var f sendFlags
	var cmd *cobra.Command
	cmd = env.Verb("send GROUP [KEY...]", "Send a request to some or all durable keys, as for a migration",
		"paceline durable send bank anna --path /migrate\n"+
			"paceline durable send bank --all --path /migrate --body '{\"to\": 2}' --progress migration.json\n"+
			"paceline durable send auction --prefix 4 --path '/lots/{key}/close' --rate 20 --progress close.json",
		command.Args(cobra.MinimumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			if err := f.check(cmd, args[1:]); err != nil {
				return exit.AsUsage(cmd, err)
			}
			if err := f.completeRequest(env.In); err != nil {
				return err
			}
			for _, key := range args[1:] {
				if isMissing(ctx, c, args[0], key) {
					env.Out.Notef("warning: key %s has no values and no alarm, so the request may create it", output.Abbreviate(key))
				}
			}
			return runSend(ctx, env.Out, c, &f, args[0], args[1:])
		})
	cmd.Long = cmd.Short + sendHelp

	flags := cmd.Flags()
	flags.BoolVar(&f.all, "all", false, "send it to all keys")
	flags.StringVar(&f.prefix, "prefix", "", "send it to the keys with this prefix")
	flags.StringVar(&f.request.Method, "method", http.MethodPost, "method of the request: GET, POST, PUT, PATCH or DELETE")
	flags.StringVar(&f.request.Path, "path", "", "path and query of the request; {key} becomes the percent-encoded key")
	flags.StringArrayVar(&f.headers, "header", nil, "header of the request, as `'NAME: VALUE'`; repeatable")
	flags.StringVar(&f.body, "body", "", "body of the request, of up to 256 KiB; JSON unless --header sets a Content-Type")
	flags.StringVar(&f.bodyFile, "body-file", "", "read the body from this `FILE`; - for standard input")
	flags.StringVar(&f.progressFile, "progress", "", "record the progress and the failures in this `FILE`, and continue from it; required with --all and --prefix")
	flags.IntVar(&f.request.Rate, "rate", 100, "most keys per second; 0 for no limit")
	flags.IntVar(&f.request.Concurrency, "concurrency", 16, "most keys at a time, up to 256")
	flags.IntVar(&f.attempts, "attempts", 6, "how often to try a key, with pauses that double from 1 s")
	flags.IntVar(&f.maxFailures, "max-failures", 100, "begin no further keys while this many have failed")
	flags.BoolVar(&f.force, "force", false, "also repeat requests whose outcome has been unknown for about the service's --idempotency-ttl; they may take effect twice")
	return env.Complete(cmd, durableGroupNames, durableKeyNames)
}

// check refuses flags that contradict each other. The server checks the request.
func (f *sendFlags) check(cmd *cobra.Command, keys []string) error {
	isListed := f.all || f.prefix != ""
	switch {
	case cmd.Flags().Changed("prefix") && f.prefix == "": // an unset variable must not select all keys
		return exit.Usagef("--prefix is empty")
	case isListed == (len(keys) > 0), f.all && f.prefix != "":
		return exit.Usagef("choose the keys in one way: by name, with --prefix, or with --all")
	case f.request.Path == "":
		return exit.Usagef("--path is required")
	case isListed && f.progressFile == "":
		return exit.Usagef("--all and --prefix need --progress, so that the command can continue after an interruption").
			WithHint("add a file that does not exist yet: --progress migration.json")
	case f.body != "" && f.bodyFile != "":
		return exit.Usagef("use either --body or --body-file")
	case f.attempts < 1 || f.maxFailures < 1 || f.request.Concurrency < 1:
		return exit.Usagef("--attempts, --max-failures and --concurrency must be at least 1")
	}

	for _, key := range keys {
		if err := durablekeys.CheckKey(key); err != nil {
			return exit.Usagef("%v", err)
		}
	}
	return nil
}

// completeRequest adds the body and the headers to f.request.
func (f *sendFlags) completeRequest(in *command.Input) (err error) {
	body := []byte(f.body)
	if f.bodyFile != "" {
		body, err = in.ReadValue(f.bodyFile)
	}
	if err != nil {
		return err
	}
	if len(body) > durablekeys.MaxOperatorBody {
		return exit.Usagef("the body has %d bytes; at most %d KiB are allowed", len(body), durablekeys.MaxOperatorBody>>10)
	}

	f.request.Method = strings.ToUpper(f.request.Method)
	f.request.Base64 = base64.StdEncoding.EncodeToString(body)
	f.request.Headers = map[string]string{}
	for _, line := range f.headers {
		name, value, hasColon := strings.Cut(line, ":")
		name = http.CanonicalHeaderKey(name)
		if _, isRepeated := f.request.Headers[name]; !hasColon || isRepeated {
			return exit.Usagef("each --header must be 'NAME: VALUE', with a name of its own")
		}
		f.request.Headers[name] = strings.TrimSpace(value)
	}

	if len(body) == 0 || f.request.Headers["Content-Type"] != "" {
		return nil
	}

	const hint = "for another type, add --header 'Content-Type: text/plain'"
	text, decodeErr := textfile.KeyText(body, "") // as PowerShell writes it
	if decodeErr != nil {
		return exit.Usagef("the body is not valid JSON: %v", decodeErr).WithHint(hint)
	}
	if !json.Valid(text) {
		return exit.Usagef("the body is not valid JSON").WithHint(hint)
	}
	f.request.Headers["Content-Type"] = "application/json"
	f.request.Base64 = base64.StdEncoding.EncodeToString(text)
	return nil
}

// runSend sends the request, and prints the outcome also after an error.
func runSend(ctx context.Context, out *output.Printer, c *client.Client, f *sendFlags, group string, keys []string) error {
	g, err := c.GetGroup(ctx, group, command.Strong)
	if err != nil {
		return err
	}
	if !g.Service.IsDurable() {
		return fsm.Errorf(fsm.Invalid, "group", group, "has no durable keys")
	}

	cluster, err := c.Cluster(ctx)
	if err != nil {
		return err
	}
	p, err := openProgress(f, cluster.ID, group, keys)
	if err != nil {
		return err
	}
	if p.isComplete() {
		out.Notef("nothing was sent, because %s records a finished run; to send the request again, name another file", p.path)
	}

	ttl := g.Service.RouteByShard.IdempotencyTTL.Or(durablekeys.DefaultIdempotencyTTL).Std()
	s := &sender{out: out, client: c, flags: f, group: group, progress: p, receiptTTL: ttl}
	err = s.run(ctx)
	out.Progress("")

	report := sendReport{Succeeded: p.Succeeded, IsComplete: p.isComplete(), Responses: s.responses, Failures: p.failures()}
	if err != nil && report.Succeeded == 0 && len(report.Failures) == 0 {
		return err
	}
	if err := report.print(out); err != nil {
		return err
	}
	if report.IsComplete {
		return err
	}

	s.explainStop(ctx)
	if err != nil {
		return err
	}
	return exit.Status(exit.Error)
}

// sendReport is the result of `durable send`, including the earlier runs of its progress file.
type sendReport struct {
	Succeeded  int  `json:"succeeded"`
	IsComplete bool `json:"complete"`
	// Responses are those of named keys that have succeeded.
	Responses []*keyProgress `json:"responses,omitempty"`
	Failures  []*keyProgress `json:"failures"`
}

// shownFailures is how many failures the table has without -o wide.
const shownFailures = 20

func (r sendReport) print(out *output.Printer) error {
	if out.ForPrograms() {
		return out.Encode(r)
	}

	failures := r.Failures
	if out.Format == "table" {
		failures = failures[:min(len(failures), shownFailures)]
	}
	rows := failures
	if out.ForPeople() {
		rows = slices.Concat(r.Responses, failures)
	}

	if len(rows) > 0 {
		if err := output.WriteRows(out, out.Stdout, responseView(out), rows); err != nil {
			return err
		}
	}
	if hidden := len(r.Failures) - len(failures); hidden > 0 {
		out.Notef("and %d more; -o wide shows all", hidden)
	}
	return out.Say("%s succeeded, %d failed", format.Count(r.Succeeded, "key"), len(r.Failures))
}

func responseView(out *output.Printer) output.View[*keyProgress] {
	return output.View[*keyProgress]{
		Name: func(k **keyProgress) string { return (*k).exact() },
		Columns: []output.Column[*keyProgress]{
			{Title: "KEY", Cell: func(k **keyProgress) string { return output.Abbreviate((*k).exact()) }},
			{Title: "STATUS", Cell: func(k **keyProgress) string { return (*k).describeStatus() }},
			{Title: "RESPONSE", Cell: func(k **keyProgress) string {
				return abbreviateJSON(strings.TrimSpace((*k).Text), out.Format == "wide")
			}},
		},
	}
}

// describeStatus returns the cell for the key's last response.
func (k *keyProgress) describeStatus() string {
	switch {
	case !k.UnknownSince.IsZero():
		return "unknown"
	case k.Status == 0:
		return "-"
	}
	return strconv.Itoa(k.Status)
}
