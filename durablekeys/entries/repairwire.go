package entries

import (
	"time"

	"github.com/pacelinehq/paceline/durablekeys"
	"github.com/pacelinehq/paceline/sharding/replica"
)

// This file has the formats of repairs between nodes. A receipt stores a [Progress], so only append to that.

func appendRepair(b []byte, r *durablekeys.Repair) []byte {
	for _, text := range []string{string(r.Action), r.ID, r.To, r.Message} {
		b = replica.AppendText(b, text)
	}

	b = appendFlag(b, r.IfRevision != nil)
	if r.IfRevision != nil {
		b = appendNumbers(b, *r.IfRevision)
	}

	b = appendNumbers(appendTime(b, r.Alarm), uint64(r.Part), uint64(len(r.Values)))
	for _, v := range r.Values {
		b = appendValue(b, v.Name, []byte(v.JSON))
	}
	if r.ToGroup != "" || len(r.Index) > 0 {
		b = replica.AppendText(b, r.ToGroup)
	}
	return appendIndexEntries(b, r.Index)
}

func readRepair(in *replica.Reader) *durablekeys.Repair {
	r := &durablekeys.Repair{Action: durablekeys.Action(in.Bytes()), ID: string(in.Bytes()), To: string(in.Bytes()), Message: string(in.Bytes())}
	if in.Uint() != 0 {
		r.IfRevision = new(in.Uint())
	}

	r.Alarm, r.Part = readTime(in), int(in.Uint())
	for n := in.Uint(); n > 0 && !in.Bad; n-- {
		r.Values = append(r.Values, readValue(in))
	}
	if len(in.B) > 0 {
		r.ToGroup = string(in.Bytes())
	}
	r.Index = readIndexEntries(in, "")
	in.Bad = in.Bad || repairs[r.Action] == nil
	return r
}

func appendTime(b []byte, t time.Time) []byte {
	return appendNumbers(b, uint64(t.Unix()), uint64(t.Nanosecond()))
}

func readTime(in *replica.Reader) time.Time {
	return time.Unix(int64(in.Uint()), int64(in.Uint())).UTC()
}

func (p Progress) append(b []byte) []byte {
	return appendFlag(appendNumbers(b, p.Revision, uint64(p.Messages), p.Unrenewed), p.HasMore)
}

// DecodeProgress decodes the response to a Repair or a Sweep.
func DecodeProgress(b []byte) (Progress, error) {
	in := replica.Reader{B: b}
	p := Progress{Revision: in.Uint(), Messages: int(in.Uint()), Unrenewed: in.Uint(), HasMore: in.Uint() != 0}
	if in.Bad {
		return Progress{}, errDamaged()
	}
	return p, nil
}

// appendMessages encodes a list. A receiver's group follows the ID, whose length is fixed.
func appendMessages(list []durablekeys.Waiting, next string) []byte {
	b := replica.AppendText(nil, next)
	for _, w := range list {
		for _, text := range []string{w.ID + w.ToGroup, w.To, w.JSON, w.LastError} {
			b = replica.AppendText(b, text)
		}
		b = appendNumbers(appendTime(appendTime(b, w.Due), w.NextTry), uint64(w.Failures))
	}
	return b
}

// DecodeMessages decodes the response to ListMessages.
func DecodeMessages(b []byte) (list []durablekeys.Waiting, next string, err error) {
	in := replica.Reader{B: b}
	next = string(in.Bytes())
	for len(in.B) > 0 && !in.Bad {
		id := string(in.Bytes())
		split := min(idLength, len(id))
		list = append(list, durablekeys.Waiting{
			ID: id[:split], ToGroup: id[split:], To: string(in.Bytes()), JSON: string(in.Bytes()), LastError: string(in.Bytes()),
			Due: readTime(&in), NextTry: readTime(&in), Failures: int(in.Uint()),
		})
	}

	if in.Bad {
		return nil, "", errDamaged()
	}
	return list, next, nil
}
