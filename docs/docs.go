// Package docs holds the pages of the manual, so that the binary can carry them.
//
// It is outside internal/ only because go:embed cannot reach a parent directory.
// Only cmd/app imports it: otherwise each edit of a page would rebuild and retest most packages.
package docs

import "embed"

// Pages has the guides and the reference, in Markdown.
//
//go:embed *.md reference/*.md
var Pages embed.FS
