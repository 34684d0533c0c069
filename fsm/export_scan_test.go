package fsm

import (
	"reflect"
	"slices"
)

// ScanComparison counts what [CompareWithPlainScans] has seen.
type ScanComparison struct {
	// Lost and Dropped are the changes that the plain scans have made.
	Lost, Dropped int
	// Skipped are the entries that began with down nodes known to be empty.
	Skipped int
	// Differences are the indexes of the entries in which a shortcut had another effect than the plain scan.
	Differences []uint64
}

// CompareWithPlainScans runs the steps that skip scans of the instances beside versions that
// always scan, on copies of the state at the end of each entry, until undo is called.
func CompareWithPlainScans(seen *ScanComparison) (undo func()) {
	compare := func(tx *Tx, shortcut, plain func(*Tx)) (changes int) {
		got, want := tx.copyAfter(shortcut), tx.copyAfter(plain)
		if got.Digest() != want.Digest() || !reflect.DeepEqual(got.changes, want.changes) {
			seen.Differences = append(seen.Differences, tx.Meta.Index)
		}
		return len(want.changes) - len(tx.changes)
	}

	step := func(tx *Tx) {
		if tx.downNodesAreEmpty && slices.ContainsFunc(tx.Nodes.Keys(""), tx.isNodeDown) {
			seen.Skipped++
		}
		seen.Lost += compare(tx, (*Tx).loseReplaceableInstances, plainLoseReplaceableInstances)

		for _, name := range tx.Templates.Keys("") {
			seen.Dropped += compare(tx, func(tx *Tx) { tx.dropUnusedVersions(name) }, func(tx *Tx) { plainDropUnusedVersions(tx, name) })
		}
	}

	steps := afterEntry
	afterEntry = slices.Concat([]func(*Tx){step}, steps)
	return func() { afterEntry = steps }
}

// copyAfter returns a copy of the transaction on which a step has run.
func (tx *Tx) copyAfter(step func(*Tx)) *Tx {
	c := *tx
	c.State, c.changes = tx.fork(), slices.Clone(tx.changes)
	step(&c)
	return &c
}

func plainLoseReplaceableInstances(tx *Tx) {
	if tx.Level() < LevelOperations || !slices.ContainsFunc(tx.changes, tx.mayMakeReplaceable) {
		return
	}

	var lost []*Instance
	for _, i := range tx.Instances.All() {
		if tx.IsOnDownNode(i) && !tx.outlastsItsNode(i) {
			lost = append(lost, i)
		}
	}
	for _, i := range lost {
		tx.loseInstance(i, "node "+i.Node+" is down")
	}
}

func plainDropUnusedVersions(tx *Tx, name string) {
	var unused []string
	used := tx.versionsInUse(name)
	for key, t := range tx.TemplateVersions.Prefix(name + "/") {
		if !used[t.Version] {
			unused = append(unused, key)
		}
	}

	if tx.Level() >= LevelTruth {
		unused = unused[:max(0, len(unused)-keptVersions)]
	}
	for _, key := range unused {
		tx.del(&tx.State.TemplateVersions, key)
	}
}

// WithoutRouteIndex has every entry compare a service with all others, until undo is called.
func WithoutRouteIndex() (undo func()) {
	steps := afterEntry
	afterEntry = append(slices.Clone(steps), func(tx *Tx) { tx.routes = routeIndex{} })
	return func() { afterEntry = steps }
}

// PossibleRivals returns the groups with which the next entry would compare a service.
func (s *State) PossibleRivals(service *Service) (names []string) {
	for name := range (&Tx{State: s.fork()}).possibleRivals(service) {
		names = append(names, name)
	}
	return names
}
