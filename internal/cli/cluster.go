package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/internal/input/textfile"
	"github.com/pacelinehq/paceline/internal/sys/userfile"
)

func clusterCommand(a *app) *cobra.Command {
	c := noun("cluster", "Manage the cluster's leader, members and snapshots", clusterStatus(a), clusterTransfer(a), clusterAuthority(a), clusterResetAccess(a), clusterRecoveryKey(a))
	snapshot := noun("snapshot", "Save and restore the cluster state", snapshotSave(a), snapshotRestore(a))
	c.AddCommand(snapshot)
	return c
}

func memberView(leader string) view[client.Member] {
	return view[client.Member]{
		name: func(m *client.Member) string { return m.Name },
		columns: []column[client.Member]{
			{title: "NODE", cell: func(m *client.Member) string { return m.Name }},
			{title: "ROLE", cell: func(m *client.Member) string {
				if m.Name == leader {
					return "leader"
				}
				return m.Role
			}},
			{title: "STATUS", cell: func(m *client.Member) string { return m.Status }},
			{title: "ZONE", cell: func(m *client.Member) string { return dash(m.Zone) }},
			{title: "API", cell: func(m *client.Member) string { return dash(m.API) }},
			{title: "CONTACT", cell: func(m *client.Member) string {
				if m.LastContactMs < 0 {
					return dash("") // never
				}
				return (time.Duration(m.LastContactMs) * time.Millisecond).String()
			}},
		},
	}
}

func clusterStatus(a *app) *cobra.Command {
	var again *bool
	cmd := a.verb("status", "Show the leader, members and failure tolerance", "paceline cluster status\npaceline cluster status --watch", exactly(0),
		func(ctx context.Context, c *client.Client, _ []string) error {
			read := func(ctx context.Context, opts ...client.Option) (*client.ClusterStatus, error) {
				return c.Cluster(ctx, append(opts, client.WithFilter("wait", leaderlessEach))...)
			}
			return watch(ctx, a, *again, read, func(w io.Writer, st *client.ClusterStatus) error {
				switch a.output {
				case "json", "yaml", "jsonl":
					return a.encodeLine(w, st)
				case "name":
					_, err := fmt.Fprintln(w, st.Leader)
					return err
				}
				leader := cmp.Or(st.Leader, "none (a quorum of nodes is not reachable)")
				_, err := printf(w, "cluster    %s\nleader     %s (term %d, index %d)\nquorum     %d of %d voters healthy, can lose %d\n",
					dash(st.ID), leader, st.Term, st.Index, st.Quorum.Healthy, st.Quorum.Voters, max(0, st.Quorum.CanLose))
				if err != nil {
					return err
				}
				if st.FeatureLevel != 0 {
					_, _ = printf(w, "features   level %d\n", st.FeatureLevel)
				}
				if st.Problem != "" {
					_, _ = printf(w, "problem    %s\n", st.Problem)
				}
				if len(st.Away) > 0 {
					_, _ = printf(w, "away       %s; absent nodes rejoin automatically unless removed with `paceline node remove NAME`\n", strings.Join(st.Away, ", "))
				}
				for _, door := range st.Insecure {
					_, _ = printf(w, "INSECURE   %s\n", door)
				}
				_, _ = fmt.Fprintln(w)
				return showTable(a, w, memberView(st.Leader), st.Members)
			})
		})
	again = watchFlag(cmd)
	return cmd
}

func clusterTransfer(a *app) *cobra.Command {
	cmd := a.verb("transfer-leadership [NODE]", "Transfer leadership to another node", "paceline cluster transfer-leadership\npaceline cluster transfer-leadership n2",
		checked(cobra.MaximumNArgs(1)),
		func(ctx context.Context, c *client.Client, args []string) error {
			done, err := c.TransferLeadership(ctx, strings.Join(args, ""))
			if err != nil {
				return err
			}
			return a.said("%s", done.Message)
		})
	return a.live(cmd, nodeNames)
}

const snapshotOmits = "note: a snapshot leaves out the keys of keyspaces, volumes, artifacts and tokens; `paceline backup save` has all but the tokens"

func snapshotSave(a *app) *cobra.Command {
	return a.verb("save FILE", "Save a snapshot of the cluster state to a file, without keys, volumes and artifacts", "paceline cluster snapshot save paceline.snapshot", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if args[0] == "-" {
				if _, err := copySnapshot(ctx, c, a.dataOut()); err != nil {
					return err
				}
				_, _ = fmt.Fprintln(a.Err, snapshotOmits)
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

			_, _ = fmt.Fprintln(a.Err, snapshotOmits)
			return a.said("saved %d bytes to %s", n, args[0])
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

func snapshotRestore(a *app) *cobra.Command {
	var yes bool
	var keyFile string
	cmd := a.verb("restore FILE", "Replace the cluster state with a snapshot",
		"paceline cluster snapshot restore paceline.snapshot --yes\npaceline cluster snapshot restore paceline.snapshot --yes --recovery-key-file recovery.key", exactly(1),
		func(ctx context.Context, c *client.Client, args []string) error {
			if !yes {
				return &usageError{text: "restoring a snapshot replaces the entire cluster state", hint: "add --yes to confirm"}
			}
			if err := checkArchiveAndKey(args[0], keyFile); err != nil {
				return err
			}
			f, err := textfile.Open(args[0])
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }()
			var key []byte
			if keyFile != "" {
				if key, err = a.readKey(keyFile); err != nil {
					return err
				}
			}
			done, err := c.RestoreSnapshot(ctx, f, strings.TrimSpace(string(key)))
			if err != nil {
				return err
			}
			return a.said("%s", done.Message)
		})
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm replacing the entire cluster state")
	cmd.Flags().StringVar(&keyFile, "recovery-key-file", "", "file with the recovery key of the cluster that saved the snapshot, used to decrypt its secrets")
	return cmd
}

func clusterRecoveryKey(a *app) *cobra.Command {
	var replace bool
	cmd := a.verb("recovery-key FILE", "Create the key that decrypts future backups, and the secrets in future snapshots",
		"paceline cluster recovery-key recovery.key", exactly(1),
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
			return a.said("%s decrypts the secrets in all snapshots saved from now on, and all backups; store it separately from them", args[0])
		})
	cmd.Flags().BoolVar(&replace, "replace", false, "replace the existing recovery key")
	return cmd
}

// saveRecoveryKey never discards a whole key: the cluster uses it already, and has no copy.
func saveRecoveryKey(f *userfile.File, path, key string) error {
	if _, err := fmt.Fprintln(f, key); err != nil {
		return fmt.Errorf("the cluster uses a new recovery key that could not be saved: %v; run the command again with --replace", err)
	}
	if err := f.Commit(); err != nil {
		return fmt.Errorf("%v; the cluster already uses the new recovery key, so copy it from %s", err, cmp.Or(f.Keep(), path))
	}
	return nil
}
