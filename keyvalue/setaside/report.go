package setaside

import (
	"regexp"
	"strconv"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/sharding/aside"
)

// Copy is a replica in the directory.
type Copy struct {
	// Name is the name of the file with its values, which has the next four facts.
	Name       string    `json:"name"`
	Keyspace   string    `json:"keyspace"`
	IsObsolete bool      `json:"obsolete,omitempty"`
	Shard      int       `json:"shard"`
	SavedAt    time.Time `json:"savedAt"`
	Bytes      int64     `json:"bytes"`
	Report     Report    `json:"report"`
}

// Report is stored beside the values of a copy. Releases up to 0.6.0 wrote none.
type Report struct {
	Origin *aside.Origin `json:"origin,omitempty"`
	// Values and Deletions are the numbers of lines that were saved. The file of deletions exists only if there are any.
	Values    int `json:"values,omitempty"`
	Deletions int `json:"deletions,omitempty"`
	// Verdict is "" until the copy was compared with the live shard, in which Differing keys differed.
	Verdict        string `json:"verdict,omitempty"`
	Differing      int    `json:"differing,omitempty"`
	IsAcknowledged bool   `json:"acknowledged,omitempty"`
}

// Verdict returns one of the verdicts of [client.SetAsideCopy].
func (c Copy) Verdict() string {
	switch {
	case c.Report.Verdict != "":
		return c.Report.Verdict
	case c.IsObsolete:
		return client.SetAsideObsolete
	case c.Report.Origin == nil:
		return client.SetAsideUnknown
	case c.Report.Origin.IsProven:
		return client.SetAsideLost
	}
	return client.SetAsidePending
}

// IsProblem reports whether the copy shows a loss that no admin has acknowledged.
func (c Copy) IsProblem() bool {
	isLoss := c.Verdict() == client.SetAsideLost || c.Verdict() == client.SetAsideInDoubt
	return isLoss && !c.Report.IsAcknowledged
}

// IsPending reports whether it is not known yet whether the copy shows a loss.
func (c Copy) IsPending() bool { return c.Verdict() == client.SetAsidePending }

// needsComparison is also true of a proven copy, whose keys are yet to be counted.
func (c Copy) needsComparison() bool {
	return c.Report.Origin != nil && c.Report.Verdict == "" && !c.IsObsolete
}

func (c Copy) view(node string) client.SetAsideCopy {
	return client.SetAsideCopy{
		Node: node, Name: c.Name, Keyspace: c.Keyspace, Shard: c.Shard, SavedAt: c.SavedAt, Bytes: c.Bytes,
		Verdict: c.Verdict(), Differing: c.Report.Differing, Acknowledged: c.Report.IsAcknowledged,
	}
}

const (
	// obsoleteSuffix follows the keyspace in the name of a file with keys that the other replicas have deleted.
	obsoleteSuffix = ".deleted"
	timeLayout     = "20060102T150405Z"
	valuesSuffix   = ".jsonl"
	// These follow the name of the values' file, so that no pattern for files to import matches them.
	deletionsSuffix = ".deletions"
	reportSuffix    = ".report"
)

// namePattern matches KEYSPACE[.deleted].SHARD.TIME[-N].jsonl.
var namePattern = regexp.MustCompile(`^(.+?)(\.deleted)?\.(\d{1,5})\.(\d{8}T\d{6}Z)(?:-\d+)?\.jsonl$`)

// parseName returns the facts in the name of a file of values.
func parseName(name string) (c Copy, isCopy bool) {
	parts := namePattern.FindStringSubmatch(name)
	if parts == nil {
		return c, false
	}

	shard, _ := strconv.Atoi(parts[3]) // it has five digits at most
	savedAt, err := time.Parse(timeLayout, parts[4])
	return Copy{Name: name, Keyspace: parts[1], IsObsolete: parts[2] != "", Shard: shard, SavedAt: savedAt}, err == nil
}
