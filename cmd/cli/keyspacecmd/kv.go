package keyspacecmd

import (
	"context"
	"encoding/base64"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/await"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
)

func keyView(out *output.Printer) output.View[client.KeyValue] {
	return output.View[client.KeyValue]{
		Name: exactKey,
		Columns: []output.Column[client.KeyValue]{
			{Title: "KEY", Cell: func(v *client.KeyValue) string { return output.Abbreviate(exactKey(v)) }},
			{Title: "VALUE", Cell: valueCell},
			{Title: "EXPIRES", Cell: func(v *client.KeyValue) string {
				if v.ExpiresAt.IsZero() {
					return "-"
				}
				return out.Stamp(v.ExpiresAt)
			}},
			{Title: "REVISION", Wide: true, Cell: func(v *client.KeyValue) string { return strconv.FormatUint(v.Revision, 10) }},
		},
	}
}

func exactKey(v *client.KeyValue) string { return output.ExactKey(v.Key, v.KeyBase64) }

// valueCell shows the beginning of a value.
func valueCell(v *client.KeyValue) string {
	if v.Base64 != "" {
		return "(binary)"
	}
	return output.Abbreviate(v.Value)
}

// KVCommand makes `paceline kv`.
func KVCommand(env *command.Env) *cobra.Command {
	return command.Noun("kv", "Read and write the key-value store", completeKeys(env, kvPut(env)), completeKeys(env, kvGet(env)), completeKeys(env, kvDelete(env)),
		kvList(env), kvExport(env), kvImport(env))
}

// splitKey takes KEYSPACE/KEY apart.
func splitKey(arg string) (keyspace, key string, err error) {
	keyspace, key, found := strings.Cut(arg, "/")
	if !found || keyspace == "" || key == "" {
		return "", "", exit.Usagef("expected KEYSPACE/KEY, such as orders/alice, not %q", arg)
	}
	return keyspace, key, nil
}

// keyCondition are the flags that make a write conditional.
type keyCondition struct {
	flags    *pflag.FlagSet
	revision uint64
	create   bool
}

func (k *keyCondition) add(cmd *cobra.Command) {
	k.flags = cmd.Flags()
	cmd.Flags().Uint64Var(&k.revision, "if-revision", 0, "fail unless the key is at this revision")
}

func (k *keyCondition) options() ([]client.Option, error) {
	hasRevision := k.flags.Changed("if-revision")
	switch {
	case hasRevision && k.create:
		return nil, exit.Usagef("--create-only cannot be used with --if-revision")
	case hasRevision: // also for revision 0, which no value has, so the write is refused
		return []client.Option{client.IfRevision(k.revision)}, nil
	case k.create:
		return []client.Option{client.IfAbsent()}, nil
	}
	return nil, nil
}

// parse takes KEYSPACE/KEY apart, and returns the condition with it.
func (k *keyCondition) parse(arg string) (keyspace, key string, opts []client.Option, err error) {
	if keyspace, key, err = splitKey(arg); err == nil {
		opts, err = k.options()
	}
	return keyspace, key, opts, err
}

// keyConsistency is --consistency: the weakest guarantee that a request accepts.
type keyConsistency string

func (l *keyConsistency) add(cmd *cobra.Command) {
	cmd.Flags().StringVar((*string)(l), "consistency", "",
		"minimum consistency: strong (reads return the latest value), weak (at most 10m stale) or eventual (default: what the keyspace offers)")
	command.CompleteWords(cmd, "consistency", "strong", "weak", "eventual")
}

func (l keyConsistency) options() []client.Option {
	if l == "" {
		return nil
	}
	return []client.Option{client.WithConsistency(client.Consistency(l))}
}

func kvPut(env *command.Env) *cobra.Command {
	var file string
	var level keyConsistency
	var ttl time.Duration
	var k keyCondition
	var wait time.Duration
	cmd := env.Verb("put KEYSPACE/KEY [VALUE]", "Set the value of a key",
		"paceline kv put orders/alice 42\npaceline kv put orders/alice 42 --ttl 1h\npaceline kv put orders/balance -- -5\npaceline kv put orders/alice -f cart.json\n"+
			"paceline kv put locks/report me --create-only --ttl 1m --wait=10m   # take a lock", command.Args(cobra.RangeArgs(1, 2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			keyspace, key, opts, err := k.parse(args[0])
			if err != nil {
				return err
			}
			var value []byte
			switch {
			case wait > 0 && !k.create:
				return exit.Usagef("--wait requires --create-only")
			case (len(args) == 2) == (file != ""):
				return exit.Usagef("specify the value either as an argument or with --file")
			case file != "":
				if value, err = env.In.ReadValue(file); err != nil {
					return err
				}
			default:
				value = []byte(args[1])
			}

			put := func() (*client.KeyInfo, error) {
				return c.PutKey(ctx, keyspace, key, value, ttl, append(opts, level.options()...)...)
			}
			var info *client.KeyInfo
			if wait > 0 {
				info, err = waitedKey{client: c, keyspace: keyspace, key: key}.create(ctx, wait, put)
			} else {
				info, err = put()
			}
			if err != nil {
				return err
			}
			if env.Out.ForPrograms() {
				return env.Out.Encode(info)
			}
			return env.Out.Say("wrote %s at revision %d", args[0], info.Revision)
		})
	cmd.Flags().StringVarP(&file, "file", "f", "", "read the value from this file, or - for standard input")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "time until the key expires (default: never)")
	cmd.Flags().BoolVar(&k.create, "create-only", false, "fail if the key already exists")
	await.FlagVar(cmd, &wait, "the key can be created, with --create-only")
	k.add(cmd)
	level.add(cmd)
	return cmd
}

func kvGet(env *command.Env) *cobra.Command {
	var maxStale time.Duration
	var level keyConsistency
	var wait keyWait
	cmd := env.Verb("get KEYSPACE/KEY", "Print the raw value of a key, or wait until it changes",
		"paceline kv get orders/alice\npaceline kv get orders/alice -o json    # with its revision\npaceline kv get orders/alice --max-stale 10s\n"+
			"paceline kv get orders/alice --wait=5m  # its next value\npaceline kv get orders/alice --watch", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			keyspace, key, err := splitKey(args[0])
			if err != nil {
				return err
			}
			if err := wait.check(); err != nil {
				return err
			}
			opts := level.options()
			if maxStale > 0 {
				opts = append(opts, client.WithMaxStale(maxStale))
			}

			waited := waitedKey{client: c, keyspace: keyspace, key: key, opts: opts}
			var value []byte
			var info client.KeyInfo
			switch {
			case *wait.watch:
				return watchKey(ctx, env.Out, waited, wait.start())
			case *wait.span > 0:
				value, info, err = waited.awaitChange(ctx, *wait.span, wait.start())
			default:
				value, info, err = c.GetKey(ctx, keyspace, key, opts...)
			}

			switch {
			case err != nil:
				return err
			case env.Out.ForPrograms():
				return env.Out.Encode(keyValue(info, value))
			case output.IsTerminal(env.Out.Stdout):
				_, err = env.Out.Stdout.Write(append(value, '\n'))
				return err
			}
			_, err = env.Out.DataOut().Write(value)
			return err
		})
	cmd.Flags().DurationVar(&maxStale, "max-stale", 0, "read from any replica, accepting a value that is at most this stale (default: see every acknowledged write)")
	level.add(cmd)
	wait.add(cmd)
	return cmd
}

// keyValue returns a value as programs get it.
func keyValue(info client.KeyInfo, value []byte) client.KeyValue {
	if utf8.Valid(value) {
		return client.KeyValue{KeyInfo: info, Value: string(value)}
	}
	return client.KeyValue{KeyInfo: info, Base64: base64.StdEncoding.EncodeToString(value)}
}

func kvDelete(env *command.Env) *cobra.Command {
	var k keyCondition
	cmd := env.Verb("delete KEYSPACE/KEY", "Delete a key", "paceline kv delete orders/alice", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			keyspace, key, opts, err := k.parse(args[0])
			if err != nil {
				return err
			}
			if err := c.DeleteKey(ctx, keyspace, key, opts...); err != nil {
				return err
			}
			return env.Out.Say("%s deleted", args[0])
		})
	k.add(cmd)
	return cmd
}

func kvList(env *command.Env) *cobra.Command {
	var prefix string
	cmd := command.ListVerb(env, "list KEYSPACE", "List keys and values, sorted by key", "paceline kv list orders\npaceline kv list orders --prefix a", command.Exactly(1), keyView(env.Out),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.KeyValue], error) {
			return c.ListKeys(ctx, args[0], prefix, opts...)
		})
	cmd.Flags().StringVar(&prefix, "prefix", "", "only show keys with this prefix")
	return env.Complete(cmd, keyspaceNames)
}

// completeKeys completes KEYSPACE/KEY: first the keyspace, then the keys that begin with what was typed.
func completeKeys(env *command.Env, c *cobra.Command) *cobra.Command {
	c.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}

		keyspace, prefix, hasKeyspace := strings.Cut(typed, "/")
		if !hasKeyspace {
			names := env.Names(cmd.Context(), keyspaceNames, nil)
			for k := range names {
				names[k] += "/"
			}
			return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
		}

		keys := func(ctx context.Context, c *client.Client, _ []string) ([]string, error) {
			l, err := c.ListKeys(ctx, keyspace, prefix, client.WithLimit(command.CompletionLimit))
			return command.NamesOf(l, err, func(v *client.KeyValue) string { return keyspace + "/" + exactKey(v) })
		}
		return env.Names(cmd.Context(), keys, nil), cobra.ShellCompDirectiveNoFileComp
	}
	return c
}
