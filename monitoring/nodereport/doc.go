// Package nodereport turns what the parts of one node know into the reports and evidence that package diagnosis judges.
// It also observes what no other part does: the node's machine, its crashes, and its instances after a power cut.
package nodereport
