package cluster_test

import (
	"fmt"
	"testing"
)

// A node saves a rotated key at once, but replays the rotation only if a later entry marks it as committed.
// Alone, with a state that is older than its key, it must still open secrets: its certificates depend on that.
func TestSecretsOpenAfterARotationWithoutAQuorum(t *testing.T) {
	virtual(t, testSecretsOpenAfterARotationWithoutAQuorum)
}

func testSecretsOpenAfterARotationWithoutAQuorum(t *testing.T) {
	f := running(t, 2, private)
	leader, lone := f.leader(), f.followers()[0]
	f.enrolled(leader, 2)
	sealed, err := leader.SealSecret(within(t), "tls", []byte("key"))
	must(t, err)
	mustPropose(t, leader.Cluster, sealed)

	before, _ := leader.State().NewestKey()
	must(t, leader.RenewKey(within(t), false))
	f.eventually("the new key is saved", func() error {
		if saved, _ := savedKey(lone.cfg.Keys); saved.Revision <= before.Revision {
			return fmt.Errorf("it has revision %d", saved.Revision)
		}
		return nil
	})
	f.killAll()

	f.start(lone)
	if replayed, _ := lone.State().NewestKey(); replayed.Revision != before.Revision {
		t.Log("an entry followed the rotation, so the state has the newest key")
	}
	secret, err := lone.State().Secrets.Lookup("tls")
	must(t, err)
	value, err := lone.OpenSecret(within(t), secret)
	if err != nil || string(value) != "key" {
		t.Errorf("got %q, %v", value, err)
	}
}
