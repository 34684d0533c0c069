package policy_test

import (
	"compress/gzip"
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"github.com/pacelinehq/paceline/fsm"
	"github.com/pacelinehq/paceline/scaling/policy"
)

// The records were decided by the code of each release, for simulated groups with every type of policy,
// fixed parts, missing samples and overloads. They cannot be made again by a later version.
func TestDecisionsOfARelease(t *testing.T) {
	for _, release := range []string{"0.4.0", "0.5.0", "0.8.0", "0.9.0"} {
		t.Run(release, func(t *testing.T) { replayRecords(t, "testdata/"+release+".jsonl.gz") })
	}
}

func replayRecords(t *testing.T, path string) {
	file, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()
	text, err := gzip.NewReader(file)
	if err != nil {
		t.Fatal(err)
	}

	var records, changedByNewerRules int
	var hasNewerRules bool
	for decoder := json.NewDecoder(text); decoder.More(); records++ {
		var r fsm.Record
		if err := decoder.Decode(&r); err != nil {
			t.Fatal(err)
		}
		if e, _ := policy.Replay(&r); !reflect.DeepEqual(e, r.Evaluation) {
			t.Errorf("record %d:\n got %+v\nwant %+v", records, e, r.Evaluation)
		}

		r.Evaluation.Rules++
		e, same := policy.Replay(&r)
		hasNewerRules = e.Rules == r.Evaluation.Rules
		if !same || !reflect.DeepEqual(e.Findings, r.Evaluation.Findings) {
			changedByNewerRules++
		}
	}
	if records < 500 || (hasNewerRules && changedByNewerRules == 0) {
		t.Errorf("%d records, of which the newer rules decide %d differently", records, changedByNewerRules)
	}
}
