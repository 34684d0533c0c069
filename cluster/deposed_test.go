package cluster_test

import (
	"errors"
	"testing"

	"github.com/pacelinehq/paceline/cluster"
)

func TestADeposedLeaderSendsNothingUnderItsOldTerm(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := running(t, 3)
		former := f.leader()
		term, _ := former.Leads()
		f.changeLeaders(1)

		for kind, err := range former.SendUnderTerm(term, f.leader().name) {
			if !errors.Is(err, cluster.ErrDeposed) {
				t.Errorf("%s: got %v", kind, err)
			}
		}
	})
}
