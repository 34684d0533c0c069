package handbook

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	tables "github.com/yuin/goldmark/extension/ast"
	"github.com/yuin/goldmark/text"
	"github.com/yuin/goldmark/util"
)

// An Element is a part of a page. It has the name of an HTML element as its Tag, or it is plain Text.
type Element struct {
	Tag  string `json:"tag,omitempty"`
	Text string `json:"text,omitempty"`
	// Anchor is the part of a heading's topic after "#". It is the one that GitHub gives to the heading.
	Anchor string `json:"anchor,omitempty"`
	// A link has the Topic or the URL that it leads to.
	Topic string `json:"topic,omitempty"`
	URL   string `json:"url,omitempty"`
	// Start is the number of an ordered list's first item.
	Start    int       `json:"start,omitempty"`
	Children []Element `json:"children,omitempty"`
}

func (e Element) isHeading() bool { return e.Anchor != "" }

// plain returns the element's text without any formatting.
func (e Element) plain() string {
	var b strings.Builder
	e.writePlain(&b)
	return strings.TrimSpace(b.String())
}

func (e Element) writePlain(b *strings.Builder) {
	b.WriteString(e.Text)
	for _, child := range e.Children {
		child.writePlain(b)
	}

	switch e.Tag {
	case "p", "li", "td", "th":
		b.WriteByte(' ')
	}
}

// A converter turns goldmark's tree of one page into elements.
type converter struct {
	files   fs.FS
	page    string
	source  []byte
	anchors map[string]int // how often each has been given out
}

func parsePage(files fs.FS, name string) []Element {
	source, err := fs.ReadFile(files, name+".md")
	if err != nil {
		return []Element{{Tag: "p", Text: err.Error()}}
	}

	parser := goldmark.New(goldmark.WithExtensions(extension.Table)).Parser()
	c := converter{files: files, page: name, source: source, anchors: map[string]int{}}
	return c.children(parser.Parse(text.NewReader(source)))
}

func (c converter) children(parent ast.Node) []Element {
	var elements []Element
	for n := parent.FirstChild(); n != nil; n = n.NextSibling() {
		elements = append(elements, c.convert(n)...)
	}
	return elements
}

// tags has the kinds of nodes that need nothing but a tag around their children.
var tags = map[ast.NodeKind]string{
	ast.KindParagraph:      "p",
	ast.KindTextBlock:      "p",
	ast.KindBlockquote:     "blockquote",
	ast.KindListItem:       "li",
	ast.KindCodeSpan:       "code",
	tables.KindTable:       "table",
	tables.KindTableHeader: "tr",
	tables.KindTableRow:    "tr",
}

func (c converter) convert(node ast.Node) []Element {
	e := Element{Tag: tags[node.Kind()], Children: c.children(node)}

	switch n := node.(type) {
	case *ast.Text:
		e.Text = c.textOf(n)
	case *ast.RawHTML: // a placeholder, such as <name>
		e.Text = string(n.Segments.Value(c.source))
	case *ast.AutoLink:
		e.Text = string(n.Label(c.source))
	case *ast.FencedCodeBlock, *ast.CodeBlock:
		e.Tag = "pre"
		e.Text = string(n.Lines().Value(c.source))
	case *ast.Heading:
		e.Tag = fmt.Sprint("h", n.Level)
		e.Anchor = c.newAnchor(e.plain())
	case *ast.Emphasis:
		e.Tag = choose(n.Level == 1, "em", "strong")
	case *ast.List:
		e.Tag = choose(n.IsOrdered(), "ol", "ul")
		e.Start = n.Start
	case *tables.TableCell:
		e.Tag = choose(n.Parent().Kind() == tables.KindTableHeader, "th", "td")
	case *ast.Link:
		return c.link(e.Children, string(n.Destination))
	case *ast.Image:
		return c.link(e.Children, string(n.Destination))
	}

	if e.Tag == "" && e.Text == "" { // a comment or a rule
		return nil
	}
	return []Element{e}
}

func choose(condition bool, ifTrue, ifFalse string) string {
	if condition {
		return ifTrue
	}
	return ifFalse
}

func (c converter) textOf(n *ast.Text) string {
	value := n.Value(c.source)
	if n.IsRaw() { // in a code span
		return strings.ReplaceAll(string(value), "\n", " ")
	}

	value = util.ResolveEntityNames(util.UnescapePunctuations(value))
	if n.SoftLineBreak() || n.HardLineBreak() {
		return string(value) + " "
	}
	return string(value)
}

var notInAnchor = regexp.MustCompile(`[^\pL\pN _-]`)

func (c converter) newAnchor(heading string) string {
	anchor := notInAnchor.ReplaceAllString(strings.ToLower(heading), "")
	anchor = strings.ReplaceAll(anchor, " ", "-")

	earlier := c.anchors[anchor]
	c.anchors[anchor]++
	if earlier > 0 {
		return fmt.Sprint(anchor, "-", earlier)
	}
	return anchor
}

// link makes a link to a topic or a web site. A file that the binary does not carry is named by its path in the repository.
func (c converter) link(label []Element, destination string) []Element {
	if strings.HasPrefix(destination, "https://") || strings.HasPrefix(destination, "http://") {
		return []Element{{Tag: "a", URL: destination, Children: label}}
	}

	relative, anchor, _ := strings.Cut(destination, "#")
	file := c.page + ".md"
	if relative != "" {
		file = path.Join(path.Dir(c.page), relative)
	}

	name, isMarkdown := strings.CutSuffix(file, ".md")
	if _, err := fs.Stat(c.files, file); err == nil && isMarkdown {
		return []Element{{Tag: "a", Topic: strings.TrimSuffix(name+"#"+anchor, "#"), Children: label}}
	}

	inRepository := Element{Tag: "code", Text: path.Join("docs", file)}
	if (Element{Children: label}).plain() == inRepository.Text {
		return []Element{inRepository}
	}
	return append(label, Element{Text: " ("}, inRepository, Element{Text: ")"})
}
