package audit

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

// List returns the newest records that a query asks for: those of the log, which each node
// has, and what single nodes know.
func (t *Trail) List(ctx context.Context, q client.AuditQuery) (*client.AuditList, error) {
	found, err := t.fromLog(q)
	if err != nil {
		return nil, err
	}
	own, missing, err := t.ask[[]fsm.AuditRecord](ctx, request{Own: &q})
	if err != nil {
		return nil, err
	}
	for _, node := range slices.Sorted(maps.Keys(own)) { // a cursor counts the records of one time
		found = append(found, own[node]...)
	}
	slices.SortStableFunc(found, func(a, b fsm.AuditRecord) int { return a.Time.Compare(b.Time) })
	found = newest(found, q.Limit)
	slices.Reverse(found)
	return &client.AuditList{Items: found, Missing: missing}, nil
}

// fromLog returns the records of the log that a query asks for, oldest first.
func (t *Trail) fromLog(q client.AuditQuery) ([]fsm.AuditRecord, error) {
	files, err := t.upToDate()
	if err != nil {
		return nil, err
	}
	found := []fsm.AuditRecord{}
	for _, s := range slices.Backward(files.segments) {
		var here []fsm.AuditRecord
		early := false // the segment begins before the time that is asked for
		err := files.scan(s, func(l line) bool {
			if l.number == 1 {
				var first fsm.AuditRecord
				early = json.Unmarshal(l.text, &first) == nil && first.Time.Before(q.Since) && !l.mark
			}
			if r, ok := match(q, l.text); ok && !l.mark {
				here = append(here, r)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
		found = append(here, found...)
		if early || len(found) >= q.Limit {
			break
		}
	}
	return newest(found, q.Limit), nil
}

// upToDate writes what waits and returns the files for reading, as they are now, whoever
// has changed them.
func (t *Trail) upToDate() (*files, error) {
	t.io.Lock()
	defer t.io.Unlock()
	if err := t.flush(); err != nil {
		return nil, err
	}
	now := *t.files
	now.segments, now.Gaps = slices.Clone(now.segments), slices.Clone(now.Gaps)
	for i, s := range now.segments {
		if info, err := os.Stat(now.path(s)); err == nil {
			now.segments[i].size = info.Size()
		}
	}
	return &now, nil
}

// newest returns the last records of a list.
func newest(records []fsm.AuditRecord, limit int) []fsm.AuditRecord {
	return records[max(0, len(records)-limit):]
}

// match decodes a line, and reports whether a query asks for it.
func match(q client.AuditQuery, text []byte) (r fsm.AuditRecord, ok bool) {
	if json.Unmarshal(text, &r) != nil {
		return r, false
	}
	return r, !r.Time.Before(q.Since) && (q.Until.IsZero() || r.Time.Before(q.Until)) &&
		(q.Actor == "" || r.Actor == q.Actor || r.Actor == "token "+q.Actor) &&
		(q.Via == "" || r.Via == q.Via) && (!q.Refused || r.Refused != "" || r.More > 0) &&
		(q.Name == "" || r.Name == q.Name || slices.ContainsFunc(r.Rows, func(row fsm.AuditRow) bool { return concerns(row.Key, q.Name) }))
}

// concerns reports whether a row belongs to what has a name: a policy of group "web" has
// the key "web/load".
func concerns(key, name string) bool { return key == name || strings.HasPrefix(key, name+"/") }
