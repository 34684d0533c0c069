package canary

import (
	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/sharding/ownership/shardtrial"
)

// Harm is what concurrent traffic shows of a new version beside the old one, by the thresholds of a plain deploy.
type Harm int

// The results of a comparison.
const (
	// HarmUnknown means that there is too little concurrent traffic, or none.
	HarmUnknown Harm = iota
	// HarmNone means that enough recent concurrent traffic rules out gross harm and shows no other, and both versions are well.
	HarmNone
	// HarmLikely means that the new version does worse, but that is not proven yet.
	HarmLikely
	// HarmProven means that the new version fails more, times out more, or is over three times as slow.
	HarmProven
	// HarmShared means that both versions do badly, as in an outage of their database.
	HarmShared
	// HarmOld means that the old version does worse than the new one.
	HarmOld
)

// Finding is what the proxies' counts say of a [fsm.Comparison].
type Finding struct {
	// Comparison is what was measured. A finding about another one than the state's says nothing.
	Comparison fsm.Comparison
	// Harm rests on concurrent traffic alone; Reason explains it to users.
	Harm   Harm
	Reason string
	// Suspicion says how the new version's recent traffic is worse than the old version's past, or "". The past is
	// no control, so this only justifies a comparison.
	Suspicion string
	// RestsOnGap says that there is a suspicion only because of requests that came while the group had no instance.
	// The proxies cannot tell whose fault that was.
	RestsOnGap bool
	// Node is the node on which the new version's errors concentrate, or "". Only the old version on that node can
	// show whether they are the version's.
	Node string
	// FailedBefore says that the old version used to fail one request in 200 or more.
	FailedBefore bool
	// Doubtful says that the new version looks worse in any way, or has not shown its share of responses. Luck may be
	// the cause, so this only keeps a rollout from speeding up.
	Doubtful bool
	// New and Old are the measurements behind Reason, or else behind Suspicion.
	New, Old fsm.Measurement
	// Shards says how the versions serve the keys of a group that routes by shard. The leader fills it in.
	Shards shardtrial.Finding
	// Alarms says the same of the alarms of durable keys, which no other part of a finding counts.
	Alarms shardtrial.Finding
	// Questions says the same of the questions that other keys ask.
	Questions shardtrial.Finding
}
