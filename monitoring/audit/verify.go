package audit

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/pacelinehq/paceline/client"
	"github.com/pacelinehq/paceline/fsm"
)

const (
	// parts is how many hashes a node sends of a span: where they differ, each part is
	// divided again.
	parts       = 256
	maxFindings = 20
	// maxAnswer bounds the lines in one answer.
	maxAnswer = 4 << 20
	// verifyTimeout is for trails of 1 GiB, which every node reads as a whole.
	verifyTimeout = 2 * time.Minute
)

// request is what nodes ask of each other's trails. One field is set.
type request struct {
	// Own asks for what only the node knows.
	Own *client.AuditQuery `json:"own,omitempty"`
	// Check asks what the trail covers, and reads all of it.
	Check bool `json:"check,omitempty"`
	// Covers asks the same without reading.
	Covers bool `json:"covers,omitempty"`
	// Hash asks for a hash of each of 256 parts of a span.
	Hash *Span `json:"hash,omitempty"`
	// Lines asks for the lines of a span, or of the part of it that fits an answer.
	Lines *Span `json:"lines,omitempty"`
}

// covers is what a trail covers, and which of its lines are damaged.
type covers struct {
	Coverage
	Records int      `json:"records,omitempty"`
	Damaged []string `json:"damaged,omitempty"`
}

// extract is the lines of a span up to an index.
type extract struct {
	To    uint64 `json:"to"`
	Lines []byte `json:"lines"`
}

// Serve answers another node's request.
func (t *Trail) Serve(_ context.Context, raw []byte) ([]byte, error) {
	var req request
	if err := json.Unmarshal(raw, &req); err != nil {
		return nil, fsm.Errorf(fsm.Invalid, "request", "", "for the audit trail is malformed")
	}
	var answer any
	files, err := t.upToDate()
	if err != nil {
		return nil, err
	}
	switch {
	case req.Own != nil:
		answer, err = t.ownRecords(*req.Own)
	case req.Check:
		c := covers{Coverage: files.Coverage}
		c.Records, c.Damaged, err = files.check()
		answer = c
	case req.Covers:
		answer = covers{Coverage: files.Coverage}
	case req.Hash != nil:
		answer, err = files.hashes(*req.Hash)
	case req.Lines != nil:
		answer, err = files.lines(*req.Lines)
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// ask sends a request to all nodes and decodes the answers.
func (t *Trail) ask[T any](ctx context.Context, req request) (answers map[string]T, missing []string, err error) {
	raw, err := json.Marshal(req)
	if err != nil {
		return nil, nil, err
	}
	got, missing := t.cfg.Peers.AskTrails(ctx, raw)
	answers = make(map[string]T, len(got))
	for node, answer := range got {
		var v T
		if json.Unmarshal(answer, &v) != nil {
			missing = append(missing, node)
			continue
		}
		answers[node] = v
	}
	slices.Sort(missing)
	return answers, missing, nil
}

// check counts the records, and lists lines that are none or out of order.
func (f *files) check() (records int, found []string, err error) {
	last := uint64(0)
	for _, s := range f.segments {
		err := f.scan(s, func(l line) bool {
			switch {
			case l.fault == "" && l.index < last:
				l.fault = "is out of order"
			case l.fault == "":
				last = l.index
				if !l.mark {
					records++
				}
			}
			if l.fault != "" {
				found = append(found, fmt.Sprintf("%s line %d %s", f.path(s), l.number, l.fault))
			}
			return len(found) < maxFindings
		})
		if err != nil || len(found) >= maxFindings {
			return records, found, err
		}
	}
	return records, found, nil
}

// each calls visit for the records of a span.
func (f *files) each(s Span, visit func(line) bool) error {
	for i, segment := range f.segments {
		if segment.from > s.To || i+1 < len(f.segments) && f.segments[i+1].from <= s.From {
			continue
		}
		more := true
		err := f.scan(segment, func(l line) bool {
			if !l.mark && l.index >= s.From && l.index <= s.To {
				more = visit(l)
			}
			return more
		})
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// part returns a numbered part of a span.
func part(s Span, n int) Span {
	width := (s.To-s.From)/parts + 1
	from := s.From + uint64(n)*width
	return Span{from, min(s.To, from+width-1)}
}

// hashes returns a hash of the lines in each part of a span; "" for none.
func (f *files) hashes(s Span) ([]string, error) {
	out := make([]string, parts)
	sum, at := sha256.New(), 0
	end := func(next int) {
		if next != at {
			out[at] = hex.EncodeToString(sum.Sum(nil)[:16])
			sum.Reset()
			at = next
		}
	}
	width := (s.To-s.From)/parts + 1
	any := false
	err := f.each(s, func(l line) bool {
		if n := int((l.index - s.From) / width); any {
			end(n)
		} else {
			at, any = n, true
		}
		sum.Write(l.text)
		sum.Write([]byte("\n"))
		return true
	})
	if any {
		end(-1)
	}
	return out, err
}

// lines returns the lines of a span, up to the index that fits an answer.
func (f *files) lines(s Span) (extract, error) {
	e := extract{To: s.To}
	begun := 0 // where the lines of the last index begin
	last := uint64(0)
	err := f.each(s, func(l line) bool {
		if l.index != last {
			last, begun = l.index, len(e.Lines)
		}
		if len(e.Lines)+len(l.text) > maxAnswer && begun > 0 {
			e.Lines, e.To = e.Lines[:begun], l.index-1
			return false
		}
		e.Lines = append(append(e.Lines, l.text...), '\n')
		return true
	})
	return e, err
}

// Verify compares the trails of all nodes and reads each as a whole.
func (t *Trail) Verify(ctx context.Context) (*client.AuditReport, error) {
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	nodes, missing, err := t.ask[covers](ctx, request{Check: true})
	if err != nil {
		return nil, err
	}
	report := &client.AuditReport{Missing: missing}
	coverage := map[string]Coverage{}
	for node, c := range nodes {
		n := client.AuditNode{Node: node, Begin: c.Begin, Records: c.Records, Damaged: c.Damaged}
		for _, g := range c.Gaps {
			n.Lacks += g.To - g.From + 1
		}
		report.Nodes = append(report.Nodes, n)
		coverage[node] = c.Coverage
		if report.From == 0 || c.Begin < report.From {
			report.From = c.Begin
		}
		report.To = max(report.To, c.To)
	}
	slices.SortFunc(report.Nodes, func(a, b client.AuditNode) int { return cmp.Compare(a.Node, b.Node) })
	if len(nodes) == 0 || report.To < report.From {
		return report, nil
	}
	return report, t.compare(ctx, Span{report.From, report.To}, coverage, report)
}

// compare finds where the nodes' lines differ within a span.
func (t *Trail) compare(ctx context.Context, s Span, nodes map[string]Coverage, report *client.AuditReport) error {
	for _, stretch := range stretches(s, nodes) {
		if len(report.Differences) >= maxFindings {
			return nil
		}
		sums, _, err := t.ask[[]string](ctx, request{Hash: &stretch})
		if err != nil {
			return err
		}
		for node := range sums {
			if len(nodes[node].within(stretch)) == 0 || len(sums[node]) != parts {
				delete(sums, node)
			}
		}
		for n := range parts {
			if !differ(sums, n) || len(report.Differences) >= maxFindings {
				continue
			}
			p := part(stretch, n)
			if p.From < p.To {
				err = t.compare(ctx, p, nodes, report)
			} else {
				err = t.show(ctx, p.From, nodes, report)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func differ(sums map[string][]string, n int) bool {
	first, any := "", false
	for _, list := range sums {
		if any && list[n] != first {
			return true
		}
		first, any = list[n], true
	}
	return false
}

// show adds what the nodes have at an index to a report.
func (t *Trail) show(ctx context.Context, index uint64, nodes map[string]Coverage, report *client.AuditReport) error {
	at := Span{index, index}
	got, _, err := t.ask[extract](ctx, request{Lines: &at})
	if err != nil {
		return err
	}
	byText := map[string][]string{}
	for node, e := range got {
		if len(nodes[node].within(at)) > 0 {
			byText[string(e.Lines)] = append(byText[string(e.Lines)], node)
		}
	}
	if len(byText) < 2 {
		return nil // it was written while the nodes were asked
	}
	d := client.AuditDifference{Index: index}
	for text, nodes := range byText {
		slices.Sort(nodes)
		v := client.AuditVersion{Nodes: nodes, Lines: []string{}}
		for line := range bytes.Lines([]byte(text)) {
			v.Lines = append(v.Lines, string(bytes.TrimSpace(line)))
		}
		d.Versions = append(d.Versions, v)
	}
	slices.SortFunc(d.Versions, func(a, b client.AuditVersion) int {
		return cmp.Or(len(b.Nodes)-len(a.Nodes), slices.Compare(a.Nodes, b.Nodes))
	})
	report.Differences = append(report.Differences, d)
	return nil
}
