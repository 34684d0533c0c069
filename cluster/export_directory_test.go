package cluster

import "time"

// StatusAfterVerdict is the status of a member that gossip has called dead at one time, and that was heard at another.
func StatusAfterVerdict(verdict, heard time.Time, quiet time.Duration) MemberStatus {
	return peerRow{gossip: StatusDead, since: verdict, heard: heard}.status(false, quiet)
}
