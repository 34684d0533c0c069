package keyspacecmd

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"reflect"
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

// layoutFlags describe the layout that a reshard asks for.
type layoutFlags struct {
	file   string
	fields spec.Fields
	// addedSplits and addedEntries extend the present layout.
	addedSplits, addedEntries []string
}

func (l *layoutFlags) add(cmd *cobra.Command) {
	l.fields.Integer(cmd, "shards", "shards", "new number of shards, 1 to 16384")
	l.fields.Text(cmd, "strategy", "strategy", "new sharding strategy: hash, range or directory")
	cmd.Flags().StringSlice("splits", nil, "all keys at which to split a range keyspace, in ascending order")
	l.fields.Tie(cmd, "splits", "splits", func(c *cobra.Command) (any, error) { return c.Flags().GetStringSlice("splits") })

	cmd.Flags().StringArrayVar(&l.addedSplits, "split", nil, "split a range at this `key`, and keep the other boundaries (repeatable)")
	cmd.Flags().StringArrayVar(&l.addedEntries, "entry", nil, "assign a key, or all keys with a prefix*, to a shard, and keep the other entries (`key=shard`, repeatable)")
	cmd.Flags().StringVarP(&l.file, "file", "f", "", "YAML or JSON file with the new layout; - for standard input")

	command.CompleteWords(cmd, "strategy", fsm.ByHash, fsm.ByRange, fsm.ByDirectory)
}

func (l *layoutFlags) extends() bool { return len(l.addedSplits)+len(l.addedEntries) > 0 }

func (l *layoutFlags) given(cmd *cobra.Command) bool {
	return l.file != "" || l.extends() || l.fields.Given(cmd)
}

// layoutRequest is a layout for a keyspace, as the user has described it.
type layoutRequest struct {
	keyspace string
	layout   spec.Document
	origin   *spec.Origin
	// options make the request conditional if it extends the layout that was read.
	options []client.Option
}

// request builds the requested layout from the file and the flags. Splits or a directory imply their strategy.
func (l *layoutFlags) request(ctx context.Context, env *command.Env, c *client.Client, cmd *cobra.Command, keyspace string) (*layoutRequest, error) {
	d, from, err := readLayout(env, l.file, keyspace)
	if err != nil {
		return nil, err
	}
	if err := l.fields.Fill(cmd, d); err != nil {
		return nil, err
	}
	if isZero(d["shards"]) { // the API takes 0 for an omitted field
		return nil, &exit.UsageError{Text: "--shards must be at least 1", Hint: zeroShardsHint}
	}

	req := &layoutRequest{keyspace: keyspace, layout: d, origin: from}
	if l.extends() {
		if err := l.extend(ctx, c, req); err != nil {
			return nil, err
		}
	}

	if d["splits"] != nil && !isEmptyCollection(d["splits"]) {
		setImpliedStrategy(d)
	}
	if d["directory"] != nil && !isEmptyCollection(d["directory"]) && d["strategy"] == nil {
		d["strategy"] = fsm.ByDirectory
	}
	return req, nil
}

func isEmptyCollection(value any) bool {
	v := reflect.ValueOf(value)
	return (v.Kind() == reflect.Slice || v.Kind() == reflect.Map) && v.Len() == 0
}

// readLayout reads the layout of a keyspace document. Unknown fields stay, for the node to report.
func readLayout(env *command.Env, path, keyspace string) (spec.Document, *spec.Origin, error) {
	d, from, err := spec.ReadDocument(env, path, fsm.KindKeyspace)
	if err != nil || path == "" {
		return d, from, err
	}
	if _, has := d["kind"]; has { // ReadDocument removes the field if it says keyspace
		return nil, nil, exit.Usagef("%s: kind is %s; expected keyspace", from.PlaceOf("kind"), from.Value.Get("kind").Describe())
	}
	if name, has := d["name"]; has && name != keyspace {
		return nil, nil, exit.Usagef("%s: name is %s, but the command is for keyspace %s", from.PlaceOf("name"), from.Value.Get("name").Describe(), keyspace)
	}

	if from != nil && (from.Value.Get("kind") != nil || d["name"] != nil) { // a whole document means what it does for apply
		maps.DeleteFunc(d, func(field string, value any) bool {
			isOmitted := value == nil || isEmptyCollection(value) || isZero(value)
			return isKeyspaceSetting(field) || (isOmitted && slices.Contains(layoutFields, field))
		})
	}
	if len(d) == 0 {
		return nil, nil, &exit.UsageError{Text: path + ": the file has no layout", Hint: "give it strategy, shards, splits or directory"}
	}
	return d, from, checkLayoutFile(d, from)
}

var layoutFields = []string{"strategy", "shards", "splits", "numeric", "directory"}

// isKeyspaceSetting reports whether a field belongs to a keyspace, but not to its layout.
func isKeyspaceSetting(field string) bool {
	return exit.IsFieldOfKind(fsm.KindKeyspace, field) && !slices.Contains(layoutFields, field)
}

// isZero reports whether a value is 0, whichever type a file or a flag has given it.
func isZero(value any) bool { return fmt.Sprint(value) == "0" }

const zeroShardsHint = "use a number from 1 to 16384; omit it to change only the splits or the directory"

// checkLayoutFile refuses fields that a reshard would silently ignore: other settings of a keyspace, and fields without a value.
func checkLayoutFile(d spec.Document, from *spec.Origin) error {
	for _, field := range slices.Sorted(maps.Keys(d)) {
		if isKeyspaceSetting(field) {
			return &exit.UsageError{
				Text: from.PlaceOf(field) + ": " + field + " is not part of a layout, so a reshard cannot change it",
				Hint: "keep only strategy, shards, splits and directory; `paceline apply` changes the other settings",
			}
		}
	}

	for _, field := range layoutFields {
		if value, has := d[field]; has && value == nil { // it could mean "none" as well as "unchanged"
			return &exit.UsageError{Text: from.PlaceOf(field) + ": " + field + " has no value", Hint: "remove the line to keep what there is; `shards: 1` removes all splits, and `directory: {}` all entries"}
		}
	}

	if isZero(d["shards"]) {
		return &exit.UsageError{Text: from.PlaceOf("shards") + ": shards must be at least 1", Hint: zeroShardsHint}
	}
	return nil
}

// extend adds the values of --split or --entry to the keyspace's present layout, and makes the request conditional on the keyspace's
// revision.
func (l *layoutFlags) extend(ctx context.Context, c *client.Client, req *layoutRequest) error {
	if req.layout["splits"] != nil || req.layout["directory"] != nil || (len(l.addedSplits) > 0 && len(l.addedEntries) > 0) {
		return exit.Usagef("--split and --entry add to the present layout, so they cannot be used together, or with a list of splits or entries")
	}

	flag, strategy := "--split", fsm.ByRange
	if len(l.addedEntries) > 0 {
		flag, strategy = "--entry", fsm.ByDirectory
	}
	requested, hasStrategy := req.layout["strategy"]
	if hasStrategy && requested != strategy {
		return exit.Usagef("%s is for the strategy %s, not %v", flag, strategy, requested)
	}

	k, err := c.GetKeyspace(ctx, req.keyspace, command.Strong)
	if err != nil {
		return err
	}
	req.options = []client.Option{client.IfRevision(k.Revision)}

	if hasStrategy && k.Strategy != strategy { // a new strategy begins without splits or entries
		k = k.WithLayout(fsm.Layout{Strategy: strategy})
	}
	if len(l.addedSplits) > 0 {
		req.layout["splits"], err = withSplits(k, l.addedSplits)
	} else {
		req.layout["directory"], err = withEntries(k, l.addedEntries)
	}
	return err
}

// withSplits returns a keyspace's splits and the added ones, sorted and without duplicates.
func withSplits(k *fsm.Keyspace, added []string) ([]string, error) {
	if k.Strategy != fsm.ByRange {
		return nil, &exit.UsageError{Text: "keyspace " + k.Name + " is divided by " + k.Strategy + ", so it has no range to split", Hint: "use --shards, or add --strategy range"}
	}
	for _, key := range added {
		if err := k.CheckKey(key); err != nil {
			return nil, err
		}
	}

	splits := slices.Concat(k.Splits, added)
	slices.SortStableFunc(splits, k.Compare)
	return slices.CompactFunc(splits, func(a, b string) bool { return k.Compare(a, b) == 0 }), nil
}

// withEntries returns a keyspace's directory with the added entries, which have the form key=shard.
func withEntries(k *fsm.Keyspace, added []string) (map[string]int, error) {
	if k.Strategy == fsm.ByRange {
		return nil, &exit.UsageError{Text: "keyspace " + k.Name + " is divided by range, so it has no directory", Hint: "use --split, or add --strategy directory"}
	}

	directory := map[string]int{}
	maps.Copy(directory, k.Directory)
	for _, entry := range added {
		key, number, _ := strings.CutLast(entry, "=") // a key may have one too
		shard, err := strconv.Atoi(number)
		if key == "" || err != nil {
			return nil, exit.Usagef("--entry must be key=shard, such as 'acme:*=3', not %q", entry)
		}
		directory[key] = shard
	}
	return directory, nil
}

// send posts the layout as it was written to a path below the keyspace.
func (r *layoutRequest) send(ctx context.Context, c *client.Client, path string, response any, opts ...client.Option) error {
	body, err := r.layout.JSON()
	if err != nil {
		return err
	}

	answer, err := c.Raw(ctx, http.MethodPost, "/v1/keyspaces/"+url.PathEscape(r.keyspace)+path, body, append(opts, r.options...)...)
	if err != nil {
		return err
	}
	return json.Unmarshal(answer.Body, response)
}

// warningsFor returns the warnings of the layout that a keyspace would get; none if it cannot get it.
func (r *layoutRequest) warningsFor(k *fsm.Keyspace) []string {
	var requested client.ReshardRequest
	body, err := r.layout.JSON()
	if err != nil || json.Unmarshal(body, &requested) != nil {
		return nil
	}

	to := k.CompleteLayout(requested.Layout())
	if k.Layout().Equal(to) || k.CheckReshard(to) != nil {
		return nil
	}
	return k.ReshardWarnings(to)
}
