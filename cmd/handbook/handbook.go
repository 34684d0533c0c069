// Package handbook reads, searches and shows the manual that the binary carries.
//
// A topic names a page or one of its headings, as in "sessions" or "reference/cli#exit-codes". goldmark parses a page
// into a tree of [Element], which the terminal and the web UI both show.
//
// See DESIGN.md beside this file.
package handbook

import (
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
)

// Index is the topic of the table of contents.
const Index = "README"

// A Book is a directory of Markdown pages.
type Book struct {
	pages    func() map[string]func() []Element // by name
	sections func() []section
}

// New returns the book of the Markdown files in files.
func New(files fs.FS) *Book {
	b := &Book{}
	b.pages = sync.OnceValue(func() map[string]func() []Element { return listPages(files) })
	b.sections = sync.OnceValue(func() []section { return indexPages(files, b.Names()) })
	return b
}

func listPages(files fs.FS) map[string]func() []Element {
	pages := map[string]func() []Element{}
	for _, pattern := range []string{"*.md", "*/*.md"} {
		found, _ := fs.Glob(files, pattern) // the pattern is valid
		for _, file := range found {
			name := strings.TrimSuffix(file, ".md")
			pages[name] = sync.OnceValue(func() []Element { return parsePage(files, name) })
		}
	}
	return pages
}

// Names returns the names of all pages, sorted.
func (b *Book) Names() []string { return slices.Sorted(maps.Keys(b.pages())) }

// A Text is a page, or the part of it under one heading.
type Text struct {
	Topic    string    `json:"topic"`
	Title    string    `json:"title"`
	Elements []Element `json:"elements"`
}

// Read returns the text of a topic. It also accepts the form that hints use, "docs/cluster.md", a page's old name, and
// the name of a reference page without its directory. If the page lacks the heading, as when a node of another
// release has named it, Read returns the whole page.
func (b *Book) Read(topic string) (text Text, found bool) {
	file, anchor, _ := strings.Cut(strings.Trim(topic, "[]"), "#") // a terminal shows topics in brackets
	name, found := b.pageName(file)
	if !found {
		return Text{}, false
	}

	page := b.pages()[name]()
	if part := under(page, anchor); part != nil {
		return Text{Topic: name + "#" + anchor, Title: part[0].plain(), Elements: part}, true
	}
	return Text{Topic: name, Title: titleOf(page), Elements: page}, true
}

func (b *Book) pageName(file string) (name string, found bool) {
	file = strings.TrimSuffix(strings.TrimPrefix(file, "docs/"), ".md")
	names := b.Names()
	for _, wanted := range []string{file, path.Join("reference", file)} {
		i := slices.IndexFunc(names, func(name string) bool { return strings.EqualFold(name, wanted) })
		if i >= 0 {
			return names[i], true
		}
	}
	return "", false
}

// under returns the heading with the anchor and all below it, or nil.
func under(page []Element, anchor string) []Element {
	start := slices.IndexFunc(page, func(e Element) bool { return e.isHeading() && e.Anchor == anchor })
	if start < 0 {
		return nil
	}

	end := start + 1
	for end < len(page) && (!page[end].isHeading() || page[end].Tag > page[start].Tag) {
		end++
	}
	return page[start:end]
}

func titleOf(page []Element) string {
	if len(page) == 0 {
		return ""
	}
	return page[0].plain()
}
