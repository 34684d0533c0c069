// Package clustercmd has the commands cluster and node.
package clustercmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/cmd/cli/command"
	"github.com/pacelinehq/paceline/cmd/cli/exit"
	"github.com/pacelinehq/paceline/cmd/cli/output"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
	"github.com/pacelinehq/paceline/internal/text/format"
)

// StatusWaitLimit bounds a blocking read of the cluster's status. Without a leader, no write would ever end it.
const StatusWaitLimit = "2s"

// Command makes `paceline cluster`.
func Command(env *command.Env) *cobra.Command {
	snapshot := command.Noun("snapshot", "Save and restore the cluster state", snapshotSave(env), snapshotRestore(env))
	return command.Noun("cluster", "Create and upgrade a cluster, and manage its machines, leader and snapshots",
		clusterStatus(env), clusterCreate(env), clusterAdd(env), clusterRemove(env), clusterUpgrade(env),
		clusterRename(env), clusterTransfer(env), clusterAuthority(env), clusterResetAccess(env), clusterRecoveryKey(env), snapshot)
}

func memberView(leader string) output.View[client.Member] {
	return output.NewView([]output.Column[client.Member]{
		{Title: "NODE", Cell: func(m *client.Member) string { return m.Name }},
		{Title: "ROLE", Cell: func(m *client.Member) string {
			if m.Name == leader {
				return "leader"
			}
			return m.Role
		}},
		{Title: "STATUS", Cell: func(m *client.Member) string { return m.Status }},
		{Title: "ZONE", Cell: func(m *client.Member) string { return output.Dash(m.Zone) }},
		{Title: "API", Cell: func(m *client.Member) string { return output.Dash(m.API) }},
		{Title: "CONTACT", Cell: func(m *client.Member) string {
			if m.LastContactMs < 0 {
				return "-" // never
			}
			return (time.Duration(m.LastContactMs) * time.Millisecond).String()
		}},
	})
}

// DescribeQuorum returns how many voters are healthy, and how many more may fail.
func DescribeQuorum(st client.ClusterStatus) string {
	q := st.Quorum
	if st.Leader == "" && q.CanLose >= 0 { // only a leader knows who stores entries, and dead voters seem alive for seconds
		return format.Count(q.Voters, "voter") + ", health not yet known"
	}
	return fmt.Sprintf("%d of %d voters healthy, can lose %d", q.Healthy, q.Voters, max(0, q.CanLose))
}

func clusterStatus(env *command.Env) *cobra.Command {
	var watch *bool
	cmd := env.Verb("status", "Show the leader, nodes and failure tolerance", "paceline cluster status\npaceline cluster status --watch", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			read := func(ctx context.Context, opts ...client.Option) (*client.ClusterStatus, error) {
				return c.Cluster(ctx, append(opts, client.WithFilter("wait", StatusWaitLimit))...)
			}
			return command.Watch(ctx, env.Out, *watch, read, func(w io.Writer, st *client.ClusterStatus) error {
				switch env.Out.Format {
				case "json", "yaml", "jsonl":
					return env.Out.EncodeTo(w, st)
				case "name":
					_, err := fmt.Fprintln(w, st.Leader)
					return err
				}
				leader := cmp.Or(st.Leader, "none (a quorum of nodes is not reachable)")
				_, err := output.Printf(w, "cluster    %s\nleader     %s (term %d, index %d)\nquorum     %s\n",
					output.Dash(st.ID), leader, st.Term, st.Index, DescribeQuorum(*st))
				if err != nil {
					return err
				}
				if st.Name != "" {
					_, _ = output.Printf(w, "name       %s\n", st.Name)
				}
				for _, m := range st.Members {
					if m.Problem != "" {
						_, _ = output.Printf(w, "unhealthy  %s %s\n", m.Name, m.Problem)
					}
				}
				if st.FeatureLevel != 0 {
					_, _ = output.Printf(w, "features   level %d\n", st.FeatureLevel)
				}
				if st.Problem != "" {
					_, _ = output.Printf(w, "problem    %s\n", st.Problem)
				}
				if len(st.Away) > 0 {
					_, _ = output.Printf(w, "away       %s; absent nodes rejoin automatically unless removed with `paceline node remove NAME`\n", strings.Join(st.Away, ", "))
				}
				for _, weakness := range st.Insecure {
					_, _ = output.Printf(w, "INSECURE   %s\n", weakness)
				}
				_, _ = fmt.Fprintln(w)
				return output.WriteTable(env.Out, w, memberView(st.Leader), st.Members)
			})
		})
	watch = command.WatchFlag(cmd)
	return cmd
}

func clusterTransfer(env *command.Env) *cobra.Command {
	cmd := env.Verb("transfer-leadership [NODE]", "Transfer leadership to another node", "paceline cluster transfer-leadership\npaceline cluster transfer-leadership n2",
		command.Args(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			done, err := c.TransferLeadership(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return env.Out.Say("%s", done.Message)
		})
	return env.Complete(cmd, command.NodeNames)
}

const snapshotOmits = "note: a snapshot leaves out the keys of keyspaces, volumes, artifacts and tokens; `paceline backup save` has all but the tokens"

func snapshotSave(env *command.Env) *cobra.Command {
	return env.Verb("save FILE", "Save a snapshot of the cluster state to a file, without keys, volumes and artifacts", "paceline cluster snapshot save paceline.snapshot", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if args[0] == "-" {
				if _, err := copySnapshot(ctx, c, env.Out.DataOut()); err != nil {
					return err
				}
				_, _ = fmt.Fprintln(env.Out.Stderr, snapshotOmits)
				return nil
			}

			f, err := userfile.Create(args[0], userfile.Snapshot)
			if err != nil {
				return err
			}
			defer f.Discard()

			n, err := copySnapshot(ctx, c, f)
			if err != nil {
				return err
			}
			if err := f.Commit(); err != nil {
				return err
			}

			_, _ = fmt.Fprintln(env.Out.Stderr, snapshotOmits)
			return env.Out.Say("saved %d bytes to %s", n, args[0])
		})
}

func copySnapshot(ctx context.Context, c *client.Client, w io.Writer) (int64, error) {
	r, err := c.SaveSnapshot(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { _ = r.Close() }()

	n, err := io.Copy(w, r)
	if err != nil {
		return 0, fmt.Errorf("cannot save the snapshot: %w", err)
	}
	return n, nil
}

func snapshotRestore(env *command.Env) *cobra.Command {
	var yes bool
	var keyFile string
	cmd := env.Verb("restore FILE", "Replace the cluster state with a snapshot",
		"paceline cluster snapshot restore paceline.snapshot --yes\npaceline cluster snapshot restore paceline.snapshot --yes --recovery-key-file recovery.key", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !yes {
				return &exit.UsageError{Text: "restoring a snapshot replaces the entire cluster state", Hint: "add --yes to confirm"}
			}
			if err := command.CheckArchiveAndKey(args[0], keyFile); err != nil {
				return err
			}
			f, err := textfile.Open(args[0])
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }()
			var key []byte
			if keyFile != "" {
				if key, err = env.In.ReadKey(keyFile); err != nil {
					return err
				}
			}
			done, err := c.RestoreSnapshot(ctx, f, strings.TrimSpace(string(key)))
			if err != nil {
				return err
			}
			return env.Out.Say("%s", done.Message)
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm replacing the entire cluster state")
	cmd.Flags().StringVar(&keyFile, "recovery-key-file", "", "file with the recovery key of the cluster that saved the snapshot, used to decrypt its secrets")
	return cmd
}

func clusterRecoveryKey(env *command.Env) *cobra.Command {
	var replace bool
	cmd := env.Verb("recovery-key FILE", "Create the key that decrypts future backups, and the secrets in future snapshots",
		"paceline cluster recovery-key recovery.key", command.Exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			f, err := userfile.Create(args[0], userfile.New)
			if err != nil {
				return err
			}
			defer f.Discard()

			made, err := c.CreateRecoveryKey(ctx, replace)
			if err != nil {
				return err
			}
			if err := saveRecoveryKey(f, args[0], made.Key); err != nil {
				return err
			}
			return env.Out.Say("%s decrypts the secrets in all snapshots saved from now on, and all backups; store it separately from them", args[0])
		})
	cmd.Flags().BoolVar(&replace, "replace", false, "replace the existing recovery key")
	return cmd
}

// saveRecoveryKey writes a new recovery key to its file. If the file cannot get its name, it keeps the temporary file, because the
// cluster uses the key already and has no copy.
func saveRecoveryKey(f *userfile.File, path, key string) error {
	if _, err := fmt.Fprintln(f, key); err != nil {
		return fmt.Errorf("the cluster uses a new recovery key that could not be saved: %v; run the command again with --replace", err)
	}
	if err := f.Commit(); err != nil {
		return fmt.Errorf("%v; the cluster already uses the new recovery key, so copy it from %s", err, cmp.Or(f.Keep(), path))
	}
	return nil
}

func clusterAuthority(env *command.Env) *cobra.Command {
	return env.Verb("authority", "Print the cluster's CA certificate, for browsers and other clients",
		"paceline cluster authority > paceline-ca.pem\ncurl --cacert paceline-ca.pem https://10.0.0.1:7700/readyz", command.Exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			answer, err := c.Raw(ctx, http.MethodGet, "/v1/cluster/authority", nil)
			if err != nil {
				return err
			}
			if env.Out.ForPrograms() {
				return env.Out.Encode(map[string]string{"certificate": string(answer.Body)})
			}
			_, err = env.Out.DataOut().Write(answer.Body)
			return err
		})
}
