package backup

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/backup/archive"
	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// planSecrets plans a restore of single secrets. They exclude other parts: if a load were rolled back, the earlier
// volumes would have lost their value.
func planSecrets(b *archive.Contents, live *fsm.State, o client.RestoreOptions) (*plan, error) {
	p := &plan{restored: slices.Compact(slices.Sorted(slices.Values(o.Only)))}
	if len(p.named(archive.Secret)) != len(p.restored) {
		return nil, fsm.Errorf(fsm.Invalid, "restore", "", "cannot combine secrets with other parts").
			WithHint("restore them in a command of their own, after `paceline backup save`; a copy (--as) gets the backup's secrets by itself")
	}

	for _, name := range p.named(archive.Secret) {
		switch users := live.CertificateUsers(name); {
		case !b.State.Secrets.Has(name):
			return nil, fsm.Errorf(fsm.Invalid, "backup", "", "has no secret %.100q", name).WithHint("a dry run of --only state lists the secrets that differ")
		case len(users) > 0:
			return nil, fsm.Errorf(fsm.Conflict, "secret", name, "holds the certificate of group %s, and the backup's may have expired", strings.Join(users, ", ")).
				WithHint("give the service another certificate first: paceline group update %s --https-secret NAME", users[0])
		}
	}
	return p, checkOptions(o, p.restored)
}

// sealSaved returns the command that gives a live secret the value of a saved one. The cluster does not get the
// backup's keys.
func (r *restorer) sealSaved(ctx context.Context, saved *fsm.Secret, name string) (cmd fsm.PutSecret, value []byte, err error) {
	value, err = r.cfg.Cluster.OpenSavedSecret(r.backup.State, r.options.RecoveryKey, saved)
	if err != nil {
		return cmd, nil, err
	}

	cmd, err = r.cfg.Cluster.SealSecret(ctx, name, value)
	return cmd, value, err
}

// sealSecrets prepares the single secrets that differ from the live ones. Another seal of the same value would restart
// its groups.
func (r *restorer) sealSecrets(ctx context.Context) error {
	for _, name := range r.plan.named(archive.Secret) {
		saved, _ := r.backup.State.Secrets.Get(name) // the plan has checked it
		cmd, value, err := r.sealSaved(ctx, saved, name)
		if err != nil {
			return err
		}

		if !r.hasValue(ctx, name, value) {
			r.secrets = append(r.secrets, cmd)
		}
	}
	return nil
}

// hasValue reports whether a live secret has a value, and no group is held on another one.
func (r *restorer) hasValue(ctx context.Context, name string, value []byte) bool {
	secret, exists := r.live.Secrets.Get(name)
	if !exists {
		return false
	}

	for _, g := range r.live.Groups.All() {
		if slices.Contains(r.live.HeldSecrets(g), name) {
			return false
		}
	}

	present, err := r.cfg.Cluster.OpenSecret(ctx, secret)
	return err == nil && bytes.Equal(present, value)
}

// restoreSecrets sets single secrets as a user does. That does not count as the restore of the backup,
// so it neither needs --again nor makes a later one need it.
func (r *restorer) restoreSecrets(ctx context.Context) error {
	if err := r.sealSecrets(ctx); err != nil {
		return err
	}

	var done []string
	for _, cmd := range r.secrets {
		_, err := r.propose(ctx, cmd)
		if err != nil && len(done) > 0 {
			return withSuffix(err, "; restored before that: "+strings.Join(done, ", "))
		}
		if err != nil {
			return err
		}
		done = append(done, archive.Secret+cmd.Secret)
	}
	return nil
}

// secretChanges says what has become of each single secret, and of all that use it.
func (r *restorer) secretChanges(now *fsm.State) (list []string) {
	was := r.verb("was", "would be")
	for _, name := range r.plan.named(archive.Secret) {
		switch isPut := slices.ContainsFunc(r.secrets, func(s fsm.PutSecret) bool { return s.Secret == name }); {
		case !isPut:
			list = append(list, "secret "+name+" "+r.verb("is", "would be")+" unchanged, because it has the backup's value")
			continue
		case r.live.Secrets.Has(name):
			list = append(list, "secret "+name+" "+was+" overwritten, and its earlier value "+r.verb("is", "would be")+" lost")
		default:
			list = append(list, "secret "+name+" "+was+" created")
		}

		for _, user := range r.usersOfSecret(now, name) {
			list = append(list, user+" "+r.verb("gets", "would get")+" the backup's value of secret "+name)
		}
	}
	return list
}

func (r *restorer) usersOfSecret(st *fsm.State, name string) (users []string) {
	for _, group := range st.UsersOfSecret(name) {
		users = append(users, "group "+group+" "+r.verb("is being", "would be")+" restarted, and")
	}
	for _, notifier := range st.NotifiersOfSecret(name) {
		users = append(users, "notifier "+notifier)
	}
	for schedule, b := range st.BackupSchedules.All() {
		if b.S3.Secret == name {
			users = append(users, "backup schedule "+schedule)
		}
	}
	return users
}
