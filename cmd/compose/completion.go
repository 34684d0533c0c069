package compose

import (
	"cmp"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// restartPolicy is when Docker Compose restarts a service's container.
type restartPolicy struct {
	// afterSuccess and afterFailure say whether it does so after exit status 0, and after any other.
	afterSuccess, afterFailure bool
	// limitsAttempts is true for on-failure:N.
	limitsAttempts bool
	// key is where the policy is written, below the service.
	key []string
}

// restartPolicyOf reads deploy.restart_policy.condition, or else restart.
func restartPolicyOf(s *service) restartPolicy {
	written, key := s.Restart, []string{"restart"}
	if condition := cmp.Or(deployOf(s).RestartPolicy, &types.RestartPolicy{}).Condition; condition != "" {
		written, key = condition, []string{"deploy", "restart_policy", "condition"}
	}

	switch name, _, hasLimit := strings.Cut(written, ":"); name {
	case "", "none", types.RestartPolicyNo:
		return restartPolicy{key: key}
	case types.RestartPolicyOnFailure:
		return restartPolicy{afterFailure: true, limitsAttempts: hasLimit, key: key}
	}
	return restartPolicy{afterSuccess: true, afterFailure: true, key: key}
}

// setCompletion makes exit status 0 final where it is under Docker Compose, and names what still differs.
func (t *translation) setCompletion(s *service) {
	g, policy := &s.group, restartPolicyOf(s)
	at := t.at(s, policy.key...)
	isScaled := g.EveryNode || g.MinSize != g.MaxSize || len(s.extension.Policies) > 0

	switch {
	case s.isTask:
		g.MayComplete = true
		t.introduce(!t.knownTemplate(s).IsJob(), t.at(s), "a one-off service also runs again on compose up, and when a volume of it or of a dependency starts empty; after a failure it needs compose up, or paceline runs retry")
	case policy.afterSuccess:
	case isScaled || s.setName() != "":
		t.note(at, "a service that is global, scales or belongs to a set is replaced after any exit, also with status 0")
	default:
		g.MayComplete = true
		t.noteCompletion(s, policy, at)
	}
}

// noteCompletion names the differences of a service that may complete.
func (t *translation) noteCompletion(s *service, policy restartPolicy, at Place) {
	isServer := s.group.Service != nil // running it again repeats no work
	if !policy.afterFailure && !isServer {
		t.introduce(t.isNew(s), at, "without a restart policy, only exit status 0 is final: a crash causes a replacement; to run a command only once, set x-paceline.once")
	}

	if policy.limitsAttempts {
		t.note(at, "the number of restarts is not limited: a container that keeps failing is replaced at growing intervals")
	}
}
