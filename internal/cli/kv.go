package cli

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
)

func keyView(a *app) view[client.KeyValue] {
	return view[client.KeyValue]{
		name: exactKey,
		columns: []column[client.KeyValue]{
			{title: "KEY", cell: func(v *client.KeyValue) string { return onLine(exactKey(v)) }},
			{title: "VALUE", cell: valueCell},
			{title: "EXPIRES", cell: func(v *client.KeyValue) string {
				if v.ExpiresAt.IsZero() {
					return "-"
				}
				return a.stamp(v.ExpiresAt)
			}},
			{title: "REVISION", wide: true, cell: func(v *client.KeyValue) string { return strconv.FormatUint(v.Revision, 10) }},
		},
	}
}

// exactKey returns the bytes of a listed key, also if they are not text.
func exactKey(v *client.KeyValue) string {
	key, err := base64.StdEncoding.DecodeString(v.KeyBase64)
	if err != nil || len(key) == 0 {
		return v.Key
	}
	return string(key)
}

// valueCell shows the beginning of a value.
func valueCell(v *client.KeyValue) string {
	if v.Base64 != "" {
		return "(binary)"
	}
	return onLine(v.Value)
}

// onLine shows the beginning of a text on one line.
func onLine(text string) string {
	const most = 60

	var out strings.Builder
	for count := 0; text != ""; count++ {
		if count == most {
			return out.String() + "…"
		}

		c, size := utf8.DecodeRuneInString(text)
		isJoiner := c == '\u200c' || c == '\u200d' // part of emoji, and of words in Persian and Indic scripts
		if isJoiner || c == '"' {
			out.WriteRune(c)
		} else {
			quoted := strconv.Quote(text[:size])
			out.WriteString(quoted[1 : len(quoted)-1])
		}
		text = text[size:]
	}
	return out.String()
}

func kvCommand(a *app) *cobra.Command {
	return noun("kv", "Read and write the key-value store", a.completeKeys(kvPut(a)), a.completeKeys(kvGet(a)), a.completeKeys(kvDelete(a)),
		kvList(a), kvExport(a), kvImport(a))
}

// splitKey takes KEYSPACE/KEY apart.
func splitKey(arg string) (keyspace, key string, err error) {
	keyspace, key, found := strings.Cut(arg, "/")
	if !found || keyspace == "" || key == "" {
		return "", "", usagef("expected KEYSPACE/KEY, such as orders/alice, not %q", arg)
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
	revised := k.flags.Changed("if-revision")
	switch {
	case revised && k.create:
		return nil, usagef("--create-only cannot be used with --if-revision")
	case revised: // 0 as well: no value has it, and the write is refused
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

// keyLevel is the flag that names the least which a request must promise.
type keyLevel string

func (l *keyLevel) add(cmd *cobra.Command) {
	cmd.Flags().StringVar((*string)(l), "consistency", "",
		"minimum consistency: strong (reads return the latest value), weak (at most 10m stale) or eventual (default: what the keyspace offers)")
	_ = cmd.RegisterFlagCompletionFunc("consistency", cobra.FixedCompletions([]string{"strong", "weak", "eventual"}, cobra.ShellCompDirectiveNoFileComp))
}

func (l keyLevel) options() []client.Option {
	if l == "" {
		return nil
	}
	return []client.Option{client.WithConsistency(client.Consistency(l))}
}

func kvPut(a *app) *cobra.Command {
	var file string
	var level keyLevel
	var ttl time.Duration
	var k keyCondition
	var wait time.Duration
	cmd := a.verb("put KEYSPACE/KEY [VALUE]", "Set the value of a key",
		"paceline kv put orders/alice 42\npaceline kv put orders/alice 42 --ttl 1h\npaceline kv put orders/balance -- -5\npaceline kv put orders/alice -f cart.json\n"+
			"paceline kv put locks/report me --create-only --ttl 1m --wait=10m   # take a lock", checked(cobra.RangeArgs(1, 2)),
		func(ctx context.Context, c *client.Client, args []string) error {
			keyspace, key, opts, err := k.parse(args[0])
			if err != nil {
				return err
			}
			var value []byte
			switch {
			case wait > 0 && !k.create:
				return usagef("--wait requires --create-only")
			case (len(args) == 2) == (file != ""):
				return usagef("specify the value either as an argument or with --file")
			case file != "":
				if value, err = a.readValue(file); err != nil {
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
			if a.forPrograms() {
				return a.encodeLine(a.Out, info)
			}
			return a.said("wrote %s at revision %d", args[0], info.Revision)
		})
	cmd.Flags().StringVarP(&file, "file", "f", "", "read the value from this file, or - for standard input")
	cmd.Flags().DurationVar(&ttl, "ttl", 0, "time until the key expires (default: never)")
	cmd.Flags().BoolVar(&k.create, "create-only", false, "fail if the key already exists")
	waitFlagInto(cmd, &wait, "the key can be created, with --create-only")
	k.add(cmd)
	level.add(cmd)
	return cmd
}

// forPrograms reports whether the output is JSON or YAML.
func (a *app) forPrograms() bool {
	return a.output == "json" || a.output == "yaml" || a.output == "jsonl"
}

func kvGet(a *app) *cobra.Command {
	var maxStale time.Duration
	var level keyLevel
	var wait keyWait
	cmd := a.verb("get KEYSPACE/KEY", "Print the raw value of a key, or wait until it changes",
		"paceline kv get orders/alice\npaceline kv get orders/alice -o json    # with its revision\npaceline kv get orders/alice --max-stale 10s\n"+
			"paceline kv get orders/alice --wait=5m  # its next value\npaceline kv get orders/alice --watch", exactly(1),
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
				return a.watchKey(ctx, waited, wait.start())
			case *wait.span > 0:
				value, info, err = waited.awaitChange(ctx, *wait.span, wait.start())
			default:
				value, info, err = c.GetKey(ctx, keyspace, key, opts...)
			}

			switch {
			case err != nil:
				return err
			case a.forPrograms():
				return a.encodeLine(a.Out, keyValue(info, value))
			case terminal(a.Out):
				_, err = a.Out.Write(append(value, '\n'))
				return err
			}
			_, err = a.dataOut().Write(value)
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

func kvDelete(a *app) *cobra.Command {
	var k keyCondition
	cmd := a.verb("delete KEYSPACE/KEY", "Delete a key", "paceline kv delete orders/alice", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			keyspace, key, opts, err := k.parse(args[0])
			if err != nil {
				return err
			}
			if err := c.DeleteKey(ctx, keyspace, key, opts...); err != nil {
				return err
			}
			return a.said("%s deleted", args[0])
		})
	k.add(cmd)
	return cmd
}

func kvList(a *app) *cobra.Command {
	var prefix string
	cmd := listVerb(a, "list KEYSPACE", "List keys and values, sorted by key", "paceline kv list orders\npaceline kv list orders --prefix a", exactly(1), keyView(a),
		func(ctx context.Context, c *client.Client, args []string, opts ...client.Option) (*client.List[client.KeyValue], error) {
			return c.ListKeys(ctx, args[0], prefix, opts...)
		})
	cmd.Flags().StringVar(&prefix, "prefix", "", "only show keys with this prefix")
	return a.live(cmd, keyspaceNames)
}
