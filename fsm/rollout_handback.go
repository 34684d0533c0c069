package fsm

import "time"

// HandBack is the return of shards from a new version that fails its requests. The old version's responses for the
// same keys show whether the version is the cause.
type HandBack struct {
	// Since is when the last hand-back began. It lasts until the rollout's judgedFrom is later.
	Since time.Time `json:"since"`
	// From is the oldest new instance that returns its shards. All newer ones do too.
	From string `json:"from"`
	// Count is the number of earlier hand-backs in a row after which the old version served the keys.
	Count int `json:"count"`
	// IgnoresOneKey is true once the only key with requests has failed under both versions.
	IgnoresOneKey bool `json:"ignoresOneKey,omitempty"`
	// IgnoresOneAlarm is true once the only key with alarms has failed them under both versions.
	IgnoresOneAlarm bool `json:"ignoresOneAlarm,omitempty"`
	// AwaitsAlarm is true if the old version has handled the alarms of several keys that the new one failed. While Count
	// is above 0, the new version is then rolled back unless it handles an alarm too.
	AwaitsAlarm bool `json:"awaitsAlarm,omitempty"`
	// IsLast is true once both versions have failed until the deadline. If a user resumes the rollout then, no shards
	// are handed back again.
	IsLast bool `json:"isLast,omitempty"`
}

// IsHandedBack reports whether the rollout's new version has to return shards to the old one. r may be nil.
func (r *Rollout) IsHandedBack() bool {
	return r != nil && r.State != RolloutRollingBack && r.HandBack.Since.After(r.JudgedFrom)
}
