// Package compose turns a Docker Compose project into Paceline's own resources (ADR 94).
//
// [Load] reads the files, and nothing outside the project's directory. [Translate] is pure: the same project and
// the same facts about the cluster give the same resources. Each key of the Compose specification is in the table of
// [Sections], as honoured, without effect or refused; a test walks the specification's schema to prove that.
package compose
