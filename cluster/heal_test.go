package cluster_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pacelinehq/paceline/cluster"
	"github.com/pacelinehq/paceline/internal/testing/tier"
)

func TestVotersDecideWhichDigestIsCorrect(t *testing.T) {
	const undecided = 0
	for name, c := range map[string]struct {
		voters, first, second string
		want                  uint64
	}{
		"two voters against one":                   {"a b c", "a b", "c", 1},
		"two voters against one and non-voters":    {"a b c", "a b", "c x y z", 1},
		"two voters against a non-voter":           {"a b c", "a b", "x", 1},
		"non-voters against the only heard voter":  {"a b c", "a", "x y z", undecided},
		"non-voters while a third voter is silent": {"a b c", "a x y", "b", undecided},
		"two of three heard voters":                {"a b c d e", "a b", "c x y z", 1},
		"a non-voter breaks a tie":                 {"a b", "a x", "b", 1},
		"a tie":                                    {"a b", "a", "b", undecided},
		"the only voter against non-voters":        {"a", "a", "x y", undecided},
		"the only voter with a non-voter":          {"a", "a x", "y z w", 1},
	} {
		voices := map[uint64][]string{1: strings.Fields(c.first), 2: strings.Fields(c.second)}
		if got, isDecided := cluster.MajorityDigest(voices, strings.Fields(c.voters)); got != c.want || isDecided == (c.want == undecided) {
			t.Errorf("%s: got %d, %t", name, got, isDecided)
		}
	}
}

// There are enough non-voters for a comparison that asks no voter.
func TestNonVotersDoNotOutvoteTheVoters(t *testing.T) {
	tier.Require(t, tier.CI)
	virtual(t, func(t *testing.T) {
		f := running(t, 3)
		var nonVoters []*node
		for range 7 {
			nonVoters = append(nonVoters, f.add(3, func(c *cluster.Config) { c.NonVoter = true }))
		}
		f.start(nonVoters...)
		mustPut(t, f.leader().Cluster, "right")
		f.allSee("right")
		synctest.Sleep(2 * time.Second)

		for _, n := range nonVoters {
			n.Diverge(withTemplate("wrong"))
		}
		f.eventually("the non-voters have healed", func() error {
			for _, n := range f.nodes {
				if n.State().Templates.Has("wrong") {
					return fmt.Errorf("%s has the wrong state", n.name)
				}
			}
			return nil
		})
	})
}
