package ownership_test

import (
	"strings"
	"testing"
	"time"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/internal/testing/fsmtest"
	"github.com/pacelinehq/paceline/sharding/ownership"
)

// shardWait is how long the requests of a scene wait for an owner.
const shardWait = 40 * time.Second

// scene is a group of size 2 with durable keys and a traffic check. Instance a runs on node n1 and b on n2. Each has two
// shards, and has served them for an hour.
type scene struct {
	*fsmtest.Cluster
	now    time.Time
	facts  ownership.Facts
	update fsm.Update
	given  int // shards
}

func newScene() *scene {
	s := &scene{Cluster: fsmtest.New(), facts: ownership.Facts{Verdicts: map[string]ownership.Verdict{}}}
	s.Must(fsm.InitCluster{ID: "c"}, fsm.RaiseLevel{To: fsm.NewestLevel})
	s.now = s.State().Time()
	s.Clock = func() time.Time { return s.now }
	s.Node(fsm.Node{Name: "n1", Incarnation: 1})
	s.Node(fsm.Node{Name: "n2", Incarnation: 1})

	s.deploy("1")
	s.Run("lots", "a", "n1", fsmtest.Address, fsm.Healthy)
	s.Run("lots", "b", "n2", fsmtest.Address, fsm.Healthy)
	s.play("pass a, pass b, give a, give a, give b, give b, wait 1h")
	return s
}

func (s *scene) deploy(version string) {
	check := &fsm.HealthCheck{Type: fsm.CheckTCP}
	service := &fsm.Service{RouteByShard: &fsm.ShardRoute{Key: "path:1", Durable: true}}
	s.Must(fsm.PutTemplate{Template: fsm.Template{Name: "lots", Driver: "process", Command: fsm.SampleCommand, Args: []string{version}, TrafficCheck: check}})
	s.Must(fsm.PutGroup{Group: fsm.Group{Name: "lots", Template: "lots", MinSize: 2, Desired: 2, MaxSize: 10, Service: service, Update: s.update}})
}

// play runs the steps of a story, which commas separate. A step is a verb and at most one argument.
func (s *scene) play(story string) {
	for step := range strings.SplitSeq(story, ", ") {
		verb, arg, _ := strings.Cut(step, " ")
		s.do(verb, arg)
	}
}

func (s *scene) do(verb, arg string) {
	switch verb {
	case "wait":
		d, err := time.ParseDuration(arg)
		if err != nil {
			panic(err)
		}
		s.now = s.now.Add(d)
	case "start":
		s.Run("lots", arg, "n1", fsmtest.Address, fsm.Healthy)
	case "give":
		s.Must(fsm.PlanShards{Term: fsmtest.Term, Keyspace: "lots", Plans: []fsm.ShardPlan{{Shard: s.given, To: arg}}})
		s.given++
	case "pass":
		s.ReportTraffic(arg, fsm.CheckPassing)
	case "cold":
		s.ReportTraffic(arg, fsm.CheckFailing)
	case "unhealthy":
		s.Report(arg, fsm.Running, fsm.Unhealthy)
	case "drain":
		s.Drain(arg, fsm.Unhealthy)
	case "crash":
		s.Report(arg, fsm.Failed, "")
	case "hung":
		s.facts.Verdicts[arg] = ownership.Hung
	case "check":
		s.facts.Verdicts[arg] = ownership.BeingChecked
	case "elect":
		s.facts.Since = s.now
	case "cut":
		s.Must(fsm.RecordOutages{Term: fsmtest.Term, Begin: []string{arg}})
	case "outage": // one that has just ended
		s.do("cut", arg)
		s.Must(fsm.RecordOutages{Term: fsmtest.Term, End: []string{arg}})
	case "slow":
		s.Must(fsm.AvoidInstances{Term: fsmtest.Term, Begin: []string{arg}})
	case "stop":
		s.Must(fsm.NodeStopping{Node: arg, Incarnation: 1})
	case "deploy": // a new version, with one instance
		s.deploy("2")
		s.play("start " + arg + ", pass " + arg)
	case "blue-green":
		s.update.BlueGreen = true
	case "hand-back": // the shards of the new instances from this one on
		s.do("wait", "1s")
		r := s.State().ActiveRollout("lots")
		advance := fsm.AdvanceRollout{Group: "lots", Revision: r.Revision, Term: fsmtest.Term, RolloutProgress: r.RolloutProgress}
		advance.HandBack.Since, advance.HandBack.From = s.now, arg
		s.Must(advance)
	case "plain": // decide about a keyspace that is neither durable nor routed by
		s.Must(fsm.PutKeyspace{Keyspace: fsm.Keyspace{Name: "plain", Owners: "lots", Shards: 4}})
		s.facts.Keyspace, _ = s.State().Keyspaces.Get("plain")
	default:
		panic("unknown step: " + verb)
	}
}

func (s *scene) decide() *ownership.Decision {
	f := s.facts
	f.State, f.Now = s.State(), s.now
	if f.Keyspace == nil {
		f.Keyspace, _ = s.State().Keyspaces.Get("lots")
	}
	return ownership.Decide(f)
}

// Most stories also give the instance a reason of lower priority, which must lose.
func TestDecide(t *testing.T) {
	const hold, trial = 30 * time.Second, shardWait * 3 / 4
	for _, tt := range []struct {
		story  string
		of     string
		role   ownership.Role
		reason ownership.Reason
		// until and wake are from now; 0 for never.
		until, wake time.Duration
	}{
		{"pass a", "a", ownership.Accepts, "", 0, 0},
		{"crash a", "a", ownership.Gone, "", 0, 0},
		{"plain, cut a, stop n1, cold a", "a", ownership.Accepts, "", 0, 0},

		// The priorities.
		{"cut a, hung a", "a", ownership.Revoked, ownership.Unreachable, 0, 0},
		{"drain a, hung a", "a", ownership.Revoked, ownership.Hangs, 0, 0},
		{"drain a, check a", "a", ownership.Undecided, ownership.MayHang, 0, 0},
		{"drain a, stop n1", "a", ownership.Yields, ownership.NotRunning, 0, 0},
		{"blue-green, deploy c, stop n1", "c", ownership.Yields, ownership.OutOfService, 0, 0},
		{"stop n1, unhealthy a", "a", ownership.Yields, ownership.NodeStopping, 0, 0},
		{"start c, cold c, unhealthy c", "c", ownership.Yields, ownership.Unhealthy, 0, 0},
		{"deploy c, cold b", "b", ownership.Yields, ownership.Rollout, 0, 0},
		{"cold a, wait 40s, unhealthy a", "a", ownership.KeepsPinned, ownership.Cold, 0, 0},
		{"cold a, unhealthy a", "a", ownership.Keeps, ownership.Unhealthy, shardWait, shardWait},
		{"unhealthy a, outage a", "a", ownership.Keeps, ownership.Unhealthy, 0, 0},
		{"deploy c, hand-back d, outage c", "c", ownership.Keeps, ownership.Rollout, 0, 0},
		{"outage a", "a", ownership.Keeps, ownership.RecentOutage, hold, hold},
		{"start c, pass c, slow a, outage a", "a", ownership.Keeps, ownership.RecentOutage, hold, hold},
		{"start c, pass c, slow a", "a", ownership.Keeps, ownership.Slow, fsm.AvoidFor, fsm.AvoidFor},

		// Standings that end by themselves.
		{"outage a, outage a", "a", ownership.Keeps, ownership.RecentOutage, 2 * hold, 2 * hold},
		{"outage a, wait 30s", "a", ownership.Accepts, "", 0, 0},
		{"start c, pass c, slow a, wait 3m", "a", ownership.Accepts, "", 0, 0},
		{"cold a", "a", ownership.Loads, ownership.Cold, shardWait, shardWait},
		{"cold a, wait 40s", "a", ownership.KeepsPinned, ownership.Cold, 0, 0},
		{"cold a, wait 40s, elect", "a", ownership.Loads, ownership.Cold, shardWait, shardWait},
		{"start c, cold c", "c", ownership.AwaitsTrialShard, ownership.Cold, 0, 0},
		{"start c, cold c, give c", "c", ownership.Keeps, ownership.Cold, trial, trial},

		// Reasons that are waived, and in which order.
		{"deploy c, cut a, cut c", "b", ownership.Accepts, "", 0, 0},
		{"cold a, cold b", "a", ownership.Accepts, "", 0, 0},
		{"deploy c, hand-back c, cold a, cold b", "c", ownership.Yields, ownership.Rollout, 0, 0},
		{"cold b, wait 40s, outage a", "a", ownership.Accepts, "", 0, hold},
		{"start c, pass c, outage a, outage b, outage c", "a", ownership.Accepts, "", 0, hold},
		{"start c, pass c, outage a, outage b, outage c", "c", ownership.Keeps, ownership.RecentOutage, hold, hold},
		{"deploy c, outage c", "c", ownership.Accepts, "", 0, hold},
		{"start c, pass c, slow a, crash c", "a", ownership.Accepts, "", 0, 0},
		{"start c, pass c, slow a, cut b, cut c", "a", ownership.Accepts, "", 0, 0},
		{"start c, pass c, slow a, outage b, outage c", "a", ownership.Accepts, "", 0, hold},
		{"deploy c, slow c", "c", ownership.Accepts, "", 0, 0},
	} {
		t.Run(tt.story+": "+tt.of, func(t *testing.T) {
			s := newScene()
			s.play(tt.story)
			d := s.decide()

			fromNow := func(at time.Time) time.Duration {
				if at.IsZero() {
					return 0
				}
				return at.Sub(s.now).Round(time.Second)
			}
			got := d.Of(tt.of)
			if got.Role != tt.role || got.Reason != tt.reason || fromNow(got.Until) != tt.until {
				t.Errorf("role %d (%s) for %s, want %d (%s) for %s", got.Role, got.Reason, fromNow(got.Until), tt.role, tt.reason, tt.until)
			}
			if fromNow(d.Wake) != tt.wake {
				t.Errorf("wakes after %s, want %s", fromNow(d.Wake), tt.wake)
			}
		})
	}
}

func TestExplain(t *testing.T) {
	for story, want := range map[string]string{
		"pass a":                    "",
		"unhealthy a":               "",
		"start c, cut c":            "1 instance without durable keys while the leader cannot reach node n1",
		"start c, pass c, outage c": "1 instance without durable keys for another 30s, because the leader could not reach node n1",
		"start c, pass c, slow b":   "no new shards for 1 instance on node n2: it is far slower than its peers",
		"start c, stop n1":          "no new shards for 2 instances on node n1: its node, which serves its storage, is stopping",
	} {
		s := newScene()
		s.play(story)
		if got := ownership.ExplainGroup(s.State(), "lots", s.now); got != want {
			t.Errorf("%s: got %q, want %q", story, got, want)
		}
	}
}
