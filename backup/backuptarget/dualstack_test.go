package backuptarget_test

import (
	"testing"

	"github.com/pacelinehq/paceline/backup/backuptarget"
	"github.com/pacelinehq/paceline/fsm"
)

func TestTheDualStackHostCanBeTurnedOff(t *testing.T) {
	settings := fsm.BackupBucket{Endpoint: "https://s3.eu-central-1.amazonaws.com", Bucket: "backups", Region: "eu-central-1", AccessKeyID: "id"}
	for value, want := range map[string]string{
		"":      "backups.s3.dualstack.eu-central-1.amazonaws.com",
		"false": "backups.s3.eu-central-1.amazonaws.com",
	} {
		t.Setenv("AWS_USE_DUALSTACK_ENDPOINT", value)
		bucket, err := backuptarget.NewBucketWithDialer(settings, "secret", make(pipes).dial)
		must(t, err)

		if got, err := bucket.Host(t.Context()); got != want {
			t.Errorf("with %q, the bucket is at %s, want %s: %v", value, got, want, err)
		}
	}
}
